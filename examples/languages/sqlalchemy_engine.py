"""A SQLAlchemy engine for a replicated database. Import `engine` from this module, and start the program like this:

    dqlite-run --database /var/lib/app/app.db --listen 10.0.0.1 --tls /etc/dqlite/notes.key -- PROGRAM
"""

import os
import sqlite3

from sqlalchemy import create_engine, event
from sqlalchemy.engine import Connection

engine = create_engine(f"sqlite:///{os.environ['DQLITE_DATABASE']}")


# Python's sqlite3 does not start a transaction until the first write, so a row that was read earlier could be stale by then.
@event.listens_for(engine, "connect")
def leave_transactions_to_sqlalchemy(connection: sqlite3.Connection, _: object) -> None:
    connection.isolation_level = None


@event.listens_for(engine, "begin")
def begin(connection: Connection) -> None:
    connection.exec_driver_sql("BEGIN")
