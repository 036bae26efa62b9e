"""What SQLAlchemy needs to be a node: an ordinary engine, with a URI for the name of the database.

    from sqlalchemy_engine import engine     # with DQLITE_URI='file:/var/lib/app/app.db?vfs=dqlite&listen=10.0.0.1:9001'
"""

import os
import pathlib
import sqlite3

from sqlalchemy import create_engine, event
from sqlalchemy.engine import Connection

EXTENSION = pathlib.Path(__file__).resolve().parents[2] / "build" / "dqlite"

loader = sqlite3.connect(":memory:")
loader.enable_load_extension(True)
loader.load_extension(str(EXTENSION))  # for the whole process
loader.close()

engine = create_engine(f"sqlite:///{os.environ['DQLITE_URI']}&uri=true")


# Python's sqlite3 begins a transaction only before the first write, so a row that was read earlier could change unnoticed.
@event.listens_for(engine, "connect")
def leave_transactions_to_sqlalchemy(connection: sqlite3.Connection, _: object) -> None:
    connection.isolation_level = None


@event.listens_for(engine, "begin")
def begin(connection: Connection) -> None:
    connection.exec_driver_sql("BEGIN")
