"""Requests through SQLAlchemy:  DQLITE_DATABASE=FILE in_sqlalchemy.py own|same"""

import sys
from collections.abc import Callable

from sqlalchemy import Column, Integer, Text
from sqlalchemy.exc import OperationalError
from sqlalchemy.orm import Session, declarative_base

import load
from sqlalchemy_engine import engine

Base = declarative_base()


class Page(Base):
    __tablename__ = "page"
    id = Column(Integer, primary_key=True)
    hits = Column(Integer, default=0)
    body = Column(Text)


class Event(Base):
    __tablename__ = "event"
    id = Column(Integer, primary_key=True)
    body = Column(Text)


class Server:
    def __init__(self, work: Callable[[], None]):
        self.work = work
        self.connection = engine.connect()

    def increment(self, key: int) -> None:
        with Session(self.connection) as session, session.begin():
            page = session.get(Page, key)
            self.work()
            page.hits += 1

    def append(self) -> None:
        with Session(self.connection) as session, session.begin():
            session.add(Event(body=load.BODY))

    def close(self) -> None:
        self.connection.close()


Base.metadata.create_all(engine)
with Session(engine) as first, first.begin():
    first.add_all(Page(body=load.BODY) for _ in range(load.ROWS))
load.serve(Server, OperationalError, sys.argv[1])
