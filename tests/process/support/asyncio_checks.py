"""Checks the asyncio recipe of docs/python.md, which must be importable as `recipe`. Prints the summary of unittest."""

import asyncio
import os
import sqlite3
import sys
import threading
import unittest
from unittest import mock

import recipe
import sqlite_quorum

CONNECT = sqlite_quorum.connect


def insert(db):
    return db.execute("INSERT INTO t VALUES(1)").lastrowid


class Pause:
    """Stops the writer's thread until the test resumes it."""

    def __init__(self):
        self._reached, self._resumed = threading.Event(), threading.Event()

    def __call__(self):
        self._reached.set()
        assert self._resumed.wait(100)

    async def reached(self):
        assert await asyncio.to_thread(self._reached.wait, 100)

    def resume(self):
        self._resumed.set()


class AsyncioTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.other = CONNECT(os.environ["DQLITE_DATABASE"], isolation_level=None, timeout=60)
        self.addCleanup(self.other.close)
        self.other.executescript("DROP TABLE IF EXISTS t; CREATE TABLE t(x)")

    async def check_rows(self, count):
        """Waits for the writer's thread. A transaction that it has left open would block the other connection."""
        await asyncio.wrap_future(recipe.writer.submit(lambda: None))
        self.other.executescript("BEGIN IMMEDIATE; ROLLBACK")
        self.assertEqual([(count,)], await recipe.read("SELECT count(*) FROM t WHERE x = ?", 1))

    async def start_blocked_write(self):
        self.other.execute("BEGIN IMMEDIATE")
        task = asyncio.create_task(recipe.write(insert, timeout=100))
        while await recipe.read("SELECT value LIKE '% 1 writer%' FROM dqlite_status WHERE name = 'database'") != [(1,)]:
            await asyncio.sleep(0.01)
        return task

    async def cancel(self, task):
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task

    async def test_the_event_loop_and_reads_continue_during_a_blocked_write(self):
        task = await self.start_blocked_write()
        self.assertEqual([], await recipe.read("SELECT x FROM t"))
        self.assertFalse(task.done())
        self.other.rollback()
        self.assertEqual(1, await task)
        await self.check_rows(1)

    async def test_a_blocked_and_a_queued_write_are_cancelled_at_once(self):
        blocked = await self.start_blocked_write()
        queued = asyncio.create_task(recipe.write(insert))
        await asyncio.sleep(0)
        await self.cancel(queued)
        await self.cancel(blocked)
        self.other.rollback()
        await self.check_rows(0)

    async def test_a_cancellation_during_the_work_rolls_back(self):
        pause = Pause()
        task = asyncio.create_task(recipe.write(lambda db: (insert(db), pause())))
        await pause.reached()
        await self.cancel(task)
        pause.resume()
        await self.check_rows(0)

    async def cancel_during_commit(self, error=None):
        """Returns the task. Its COMMIT succeeds, and then raises `error`."""
        pause = Pause()

        class Pausing(sqlite3.Connection):
            def commit(self):
                pause()
                super().commit()
                if error:
                    raise error

        with mock.patch("sqlite_quorum.connect", lambda path: CONNECT(path, factory=Pausing)):
            task = asyncio.create_task(recipe.write(insert))
            await pause.reached()
        for _ in range(2):
            task.cancel()
            await asyncio.sleep(0)
        pause.resume()
        return task

    async def test_a_cancellation_during_the_commit_reports_the_commit(self):
        self.assertEqual(1, await (await self.cancel_during_commit()))
        await self.check_rows(1)

    async def test_a_cancellation_during_the_commit_does_not_hide_an_unknown_outcome(self):
        unknown = sqlite3.OperationalError()
        unknown.sqlite_errorcode = sqlite_quorum.LEADERSHIP_LOST
        with self.assertRaises(sqlite3.OperationalError) as raised:
            await (await self.cancel_during_commit(unknown))
        self.assertEqual("unknown", sqlite_quorum.classify(raised.exception))
        await self.check_rows(1)

    async def test_a_read_cannot_write(self):
        with self.assertRaisesRegex(sqlite3.OperationalError, "readonly"):
            await recipe.read("INSERT INTO t VALUES(1)")


unittest.main(testRunner=unittest.TextTestRunner(sys.stdout))
