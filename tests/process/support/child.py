"""The program of each Python process that nodes.py starts, and helpers for the functions that tests run in it.

    python3 child.py EXTENSION CALL

A call is a pickled function with its arguments, in hexadecimal. The process runs CALL and exits.

The tests start thousands of these processes, so this file imports only what all of them need.
"""

import _pickle
import marshal
import sqlite3
import sys
import types

db = None  # the connection that `enter` has opened
kept = types.SimpleNamespace()  # objects that a test keeps in the process between calls

_globals_by_module = {}


def connect(uri, **options):
    """Loads the extension, and returns a new connection in autocommit mode."""
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(sys.argv[1])
    loader.close()
    return sqlite3.connect(uri, uri=True, isolation_level=None, check_same_thread=False, **options)


def enter(uri, busy_s=60):
    global db
    db = None  # if the open fails, `last_error` must not ask the previous connection
    db = connect(uri, timeout=busy_s)


def query(text, *values):
    return db.execute(text, values).fetchall()


def sql(text, *values):
    return [row[0] for row in query(text, *values)]


def script(text):
    db.executescript(text)


def close():
    db.close()


def status(name):
    return sql(f"SELECT value FROM dqlite_status WHERE name = '{name}'")[0]


def last_error(connection=None):
    """Returns the last error of a connection, or else that of the last failed open."""
    return (connection or connect(":memory:")).execute("SELECT dqlite_last_error()").fetchone()[0]


def roll_back(connection):
    """Ends an open transaction whose reads the caller does not use. The ROLLBACK fails if they are unconfirmed, but takes effect.
    Returns false in that case."""
    try:
        connection.rollback()
    except MemoryError:
        assert "earlier transaction" in last_error(connection) and not connection.in_transaction
        return False
    return True


def refusal(connection, text):
    """Returns the extended error code and the message with which a statement fails. Rolls back any transaction."""
    try:
        connection.execute(text).fetchall()
    except sqlite3.Error as error:
        roll_back(connection)
        return error.sqlite_errorcode, str(error)
    raise SystemExit(f"the statement did not fail: {text}")


def interrupted(uri, busy_s, *statements):
    """Returns the error code of the last statement, which is interrupted again and again."""
    connection = connect(uri, timeout=busy_s)
    for statement in statements[:-1]:
        connection.execute(statement).fetchall()
    import threading  # few children need it, and each would pay for the import
    has_ended = threading.Event()

    def interrupt():
        while not has_ended.wait(0.3):
            connection.interrupt()

    thread = threading.Thread(target=interrupt)
    thread.start()
    try:
        return refusal(connection, statements[-1])[0]
    finally:
        has_ended.set()
        thread.join()
        connection.close()


# A function is unpickled in two steps, because its variables may refer to the function itself.

def new_function(module, marshalled_code):
    code = marshal.loads(marshalled_code)
    variables = _globals_by_module.setdefault(module, {"__name__": module, "__builtins__": __builtins__})
    return types.FunctionType(code, variables, closure=tuple(types.CellType() for _ in code.co_freevars))


def bind_function(function, state):
    variables, closure, function.__defaults__, function.__kwdefaults__ = state
    for name, value in variables.items():
        function.__globals__.setdefault(name, value)
    for cell, value in zip(function.__closure__ or (), closure):
        cell.cell_contents = value


def load_module(name):
    __import__(name)
    return sys.modules[name]


def run_call(text):
    function, arguments = _pickle.loads(bytes.fromhex(text))
    return function(*arguments)


def serve():
    """Runs each line of the input as a call. Prints `(0, result)`, or `(code, (message, cause))` for an SQLite error."""
    for line in sys.stdin:
        try:
            outcome = 0, run_call(line)
        except sqlite3.Error as error:
            outcome = error.sqlite_errorcode, (str(error), last_error(db))
        except MemoryError:  # Python's exception for SQLITE_NOMEM
            outcome = sqlite3.SQLITE_NOMEM, ("out of memory", last_error(db))
        sys.stdout.write(f"{outcome!a}\n")


if __name__ == "__main__":
    sys.modules["child"] = sys.modules[__name__]
    run_call(sys.argv[2])
