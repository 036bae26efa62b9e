"""One machine of an application: node.py DATABASE [LISTEN JOIN]. Runs each line of its input as SQL, and answers with JSON.

Without addresses it knows nothing of replication, as a program under dqlite-run.
"""

import json
import sqlite3
import sys

database, *addresses = sys.argv[1:]
if addresses:
    import sqlite_quorum
    connection = sqlite_quorum.connect(database, listen=addresses[0], join=addresses[1], commit_timeout="60s", isolation_level=None)
else:
    connection = sqlite3.connect(database, isolation_level=None)
for line in sys.stdin:
    try:
        print(json.dumps(connection.execute(line).fetchall()), flush=True)
    except sqlite3.Error as error:
        print(json.dumps(str(error)), flush=True)
