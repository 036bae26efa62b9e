"""Responds with 503 if a load balancer can safely retry the request. Put `django_middleware.Balanced` first in MIDDLEWARE.

It sees only what the request does through Django's connections. Send email and call other services after the COMMIT, with on_commit().
"""

import contextlib
import sqlite3
from collections.abc import Callable
from typing import Any

import sqlite_quorum
from django.db import connections
from django.http import HttpRequest, HttpResponse


class CommitWatcher:
    """An execute wrapper that notices whether a request may have committed. If it cannot tell, it assumes a commit."""

    def __init__(self) -> None:
        self._has_committed = False
        self._has_returning = False  # True after a write with RETURNING outside a transaction, which commits while its rows are fetched
        self._first_totals: dict[sqlite3.Connection, int] = {}  # total_changes before the request's first statement
        self._in_atomic: set[sqlite3.Connection] = set()  # the connections whose latest statement was in an atomic block

    def __call__(self, execute: Callable[..., Any], sql: str, params: Any, many: bool, context: dict[str, Any]) -> Any:
        connection, cursor = context["connection"], context["cursor"]
        db = connection.connection
        self._first_totals.setdefault(db, db.total_changes)
        # The request has continued after a write. Even if that write failed, its outcome may have been unknown.
        if self._has_returning or any(map(self._has_finished_write, self._first_totals)):
            self._note_commit()

        self._in_atomic.discard(db)
        if connection.in_atomic_block and connection.commit_on_exit:
            self._in_atomic.add(db)
            connection.on_commit(self._note_commit)

        try:
            result = execute(sql, params, many, context)
        except Exception as error:
            if sqlite_quorum.classify(error) == "unknown":
                self._note_commit()
            raise

        if db.in_transaction:
            return result
        if cursor.description is not None:
            self._has_returning = cursor.rowcount != -1
        elif cursor.rowcount != 0:  # it is -1 after a change of the schema, which total_changes does not count
            self._note_commit()
        return result

    def may_have_committed(self) -> bool:
        """The changes of a final atomic block do not count, because on_commit() reports whether they were committed."""
        return self._has_committed or any(map(self._has_finished_write, self._first_totals.keys() - self._in_atomic))

    def _note_commit(self) -> None:
        self._has_committed = True

    def _has_finished_write(self, db: sqlite3.Connection) -> bool:
        try:
            return not db.in_transaction and db.total_changes != self._first_totals[db]
        except sqlite3.ProgrammingError:  # the connection was closed
            return True


class Balanced:
    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self.get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        request.commit_watcher = CommitWatcher()
        with contextlib.ExitStack() as wrappers:
            for connection in connections.all():
                wrappers.enter_context(connection.execute_wrapper(request.commit_watcher))
            response = self.get_response(request)

        # Other middleware runs after process_exception(), and may have committed since.
        if response.status_code == 503 and request.commit_watcher.may_have_committed():
            response.status_code = 500
        return response

    def process_exception(self, request: HttpRequest, error: Exception) -> HttpResponse | None:
        if sqlite_quorum.classify(error) not in ("retry", "elsewhere") or request.commit_watcher.may_have_committed():
            return None
        return HttpResponse("The database is unavailable. Please try again.\n", content_type="text/plain", status=503)
