"""Django tests of the middleware and of the recipe for retries. A second connection takes the write lock to make a write fail."""

import contextlib
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import sqlite_quorum
from django.db import OperationalError, connection, transaction
from django.http import HttpResponse
from django.test import Client, TransactionTestCase, override_settings
from django.urls import path

from .models import Order, Stock
from .retries import retry

steps = {}  # the functions that a request runs
urlpatterns = [path("", lambda request: steps["view"]() or HttpResponse())]


def later_middleware(get_response):
    def respond(request):
        response = get_response(request)
        steps["after"]()
        return response
    return respond


def execute(sql):
    with connection.cursor() as cursor:
        return cursor.execute(sql).fetchall()


def order():
    Order.objects.create()


atomic_order = transaction.atomic(order)


@override_settings(ROOT_URLCONF=__name__, MIDDLEWARE=["django_middleware.Balanced", f"{__name__}.later_middleware"])
class RequestTest(TransactionTestCase):
    def status(self, *view, after=lambda: None):
        def run():
            for step in view:
                step()
        steps.update(view=run, after=after)
        return Client(raise_request_exception=False).post("/").status_code


class MiddlewareTest(RequestTest):
    def setUp(self):
        self.other = sqlite3.connect(connection.settings_dict["NAME"], timeout=60, isolation_level=None)
        self.addCleanup(self.other.close)

    def lock(self):
        self.other.execute("BEGIN IMMEDIATE")
        connection.ensure_connection()
        connection.connection.execute("PRAGMA busy_timeout = 1")
        self.addCleanup(connection.close)

    def status_when_locked(self, *before, write=order, **options):
        status = self.status(*before, self.lock, write, **options)
        self.other.rollback()
        return status

    def test_the_test_database_is_replicated(self):
        self.assertEqual([("leader",)], execute("SELECT value FROM dqlite_status WHERE name = 'state'"))

    def test_a_request_without_a_commit_gets_503(self):
        for write in (order, atomic_order):
            self.assertEqual(200, self.status(write))
            self.assertEqual(503, self.status_when_locked(Order.objects.count, lambda: Stock.objects.update(count=1), write=write))
        self.assertEqual(2, Order.objects.count())

    def test_a_transaction_that_was_rolled_back_gets_503(self):
        def fail():
            self.other.execute("PRAGMA busy_timeout = 1")
            self.other.execute("BEGIN IMMEDIATE")

        self.assertEqual(503, self.status(transaction.atomic(lambda: (order(), transaction.atomic(fail)()))))
        self.assertEqual(0, Order.objects.count())

    def test_a_request_with_a_commit_gets_500(self):
        commits = [(order,), (atomic_order,), (atomic_order, connection.close), (lambda: execute("INSERT INTO shop_order DEFAULT VALUES"),),
                   (lambda: execute("WITH t AS (SELECT NULL) INSERT INTO shop_order SELECT * FROM t RETURNING id"),),
                   (lambda: execute(f"CREATE TABLE t{Order.objects.count()}(x)"), Order.objects.count)]
        # The last of these errors follows no further statement of Django.
        for write in (order, atomic_order, lambda: connection.connection.execute("BEGIN IMMEDIATE")):
            self.assertEqual([500] * len(commits), [self.status_when_locked(*commit, write=write) for commit in commits])
        self.assertEqual(15, Order.objects.count())

    def test_a_failed_callback_after_the_commit_gets_500(self):
        def view():
            transaction.on_commit(lambda: (self.lock(), order()))
            order()
        self.assertEqual(500, self.status(transaction.atomic(view)))
        self.assertEqual(1, Order.objects.count())

    def test_a_commit_of_later_middleware_turns_503_into_500(self):
        self.assertEqual(500, self.status_when_locked(after=lambda: (self.other.rollback(), order())))
        self.assertEqual(1, Order.objects.count())

    def test_any_other_error_gets_500(self):
        self.assertEqual(500, self.status(lambda: execute("SELECT * FROM missing")))

    def test_concurrent_requests_that_read_and_then_write_succeed(self):
        @transaction.atomic
        def increment():
            stock = Stock.objects.get()
            stock.count += 1
            stock.save()

        def requests(_):
            with contextlib.closing(connection):
                execute("PRAGMA busy_timeout = 60000")
                return [self.status(increment) for _ in range(10)]

        Stock.objects.all().delete()
        Stock.objects.create(count=0)
        with ThreadPoolExecutor(4) as pool:
            self.assertEqual([[200] * 10] * 4, list(pool.map(requests, range(4))))
        self.assertEqual(40, Stock.objects.get().count)

    def test_retry_does_not_repeat_a_commit_whose_callback_fails(self):
        def work():
            transaction.on_commit(lambda: (self.lock(), order()))
            order()

        with self.assertRaises(OperationalError) as raised:
            retry(work, timeout=1000)
        self.assertEqual(("retry", 1), (sqlite_quorum.classify(raised.exception), Order.objects.count()))


class FailedCommitTest(RequestTest):
    def fail_next_commit(self, how):
        execute(f"SELECT dqlite_fail_commit('{how}')")

    def test_only_a_commit_that_has_certainly_failed_gets_503(self):
        for write in (order, atomic_order):
            for how, status in (("not committed", 503), ("unknown", 500), ("unknown but committed", 500)):
                self.fail_next_commit(how)
                self.assertEqual(status, self.status(write), how)
        self.assertEqual(2, Order.objects.count())

    def test_an_ignored_unknown_outcome_gets_500(self):
        for write in (order, atomic_order, lambda: execute("INSERT INTO shop_order DEFAULT VALUES")):
            def ignoring():
                with contextlib.suppress(OperationalError):
                    write()

            self.fail_next_commit("unknown but committed")
            self.assertEqual(500, self.status(ignoring, lambda: self.fail_next_commit("not committed"), atomic_order))
        self.assertEqual(3, Order.objects.count())
