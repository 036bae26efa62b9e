"""Eight threads that serve requests, as a web server does. Most requests read a row, work a little, write it and commit.

in_rails.rb does the same in Ruby.
"""

import collections
import concurrent.futures
import json
import random
import time
from collections.abc import Callable
from typing import Protocol

THREADS = 8
REQUESTS = 16  # of each thread
LONGEST_WORK_S = 0.01
FEW_ROWS = 3
ROWS = THREADS     # one for each thread
BODY = "x" * 3000  # so each row has a page of its own


class Server(Protocol):
    """One thread's connection. Each call is a transaction."""

    def increment(self, key: int) -> None: ...
    def append(self) -> None: ...
    def close(self) -> None: ...


def serve(open_server: Callable[[Callable[[], None]], Server], refusal: type[Exception], rows: str) -> None:
    """Tries each request until it succeeds. Prints how many increments there were, how many requests were refused, and how many
    refusals met a later attempt.

    `open_server` gets what a request does between reading and writing. `refusal` is the type of "database is locked". `rows`:
    "own", a row for each thread, while every fourth request makes another table grow; or "same", the same few rows for all.
    """
    def thread(number: int) -> collections.Counter[str]:
        chance = random.Random(number)
        server = open_server(lambda: time.sleep(chance.uniform(0, LONGEST_WORK_S)))
        counts: collections.Counter[str] = collections.Counter()
        for request in range(REQUESTS):
            if rows == "own" and request % 4 == 3:
                counts += until_done(server.append)
            else:
                key = 1 + number if rows == "own" else chance.randint(1, FEW_ROWS)
                counts += until_done(lambda: server.increment(key)) + collections.Counter(increments=1)
        server.close()
        return counts

    def until_done(transaction: Callable[[], None]) -> collections.Counter[str]:
        refusals = 0
        while True:
            try:
                transaction()
                return collections.Counter(refused=min(refusals, 1), refused_again=max(refusals - 1, 0))
            except refusal as error:
                if "database is locked" not in str(error):
                    raise
                refusals += 1

    with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        total: collections.Counter[str] = sum(pool.map(thread, range(THREADS)), collections.Counter())
    print(json.dumps({name: total[name] for name in ("increments", "refused", "refused_again")}))
