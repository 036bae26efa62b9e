"""The consistency conditions of TPC-B and TPC-C hold for the initial tables, and each of them notices a planted error."""

import sqlite3

import pytest

import tpc
from cluster_measure import check_conditions

CONDITIONS = {**tpc.TPCB_CONDITIONS, **tpc.TPCC_CONDITIONS}

# By a phrase in the name of the condition that must notice the error.
PLANTED_ERRORS = {
    "each account": "UPDATE tpcb_account SET balance = 1 WHERE id = 7",
    "each teller": "INSERT INTO tpcb_history VALUES(1, 1, 1, 1, NULL)",
    "each branch": "UPDATE tpcb_branch SET balance = CASE id WHEN 1 THEN 1 WHEN 2 THEN -1 ELSE 0 END",
    "1: a warehouse": "UPDATE tpcc_district SET ytd = ytd + 1 WHERE w = 2 AND d = 3",
    "2: a district": "DELETE FROM tpcc_new_order WHERE w = 2 AND d = 3 AND o = 300",
    "3: a district": "DELETE FROM tpcc_new_order WHERE w = 2 AND d = 3 AND o = 250",
    "4: a district": "DELETE FROM tpcc_line WHERE w = 2 AND d = 3 AND o = 5 AND line = 1",
    "5: exactly": "UPDATE tpcc_order SET carrier = 1 WHERE w = 2 AND d = 3 AND o = 250",
    "6: an order": "UPDATE tpcc_line SET o = 6, line = 16 WHERE w = 2 AND d = 3 AND o = 5 AND line = 1",
    "7: exactly": "UPDATE tpcc_line SET delivered = NULL WHERE w = 2 AND d = 3 AND o = 5 AND line = 1",
    "8: a warehouse": "UPDATE tpcc_warehouse SET ytd = ytd + 1 WHERE w = 2",
    "9: a district": "UPDATE tpcc_history SET d = 4 WHERE w = 2 AND d = 3 AND c = 5",
    "10: a customer": "UPDATE tpcc_line SET amount = amount + 1 WHERE w = 2 AND d = 3 AND o = 5 AND line = 1",
    "11: the orders": "UPDATE tpcc_customer SET deliveries = 1 WHERE w = 2 AND d = 3 AND c = 5",
    "12: a customer": "UPDATE tpcc_customer SET ytd = ytd + 1 WHERE w = 2 AND d = 3 AND c = 5",
    "stock:": "UPDATE tpcc_stock SET ytd = 1 WHERE w = 2 AND i = 3",
}


class Machines:
    """Three machines on one database, of which only the last sees the planted error."""

    def __init__(self, database, error):
        self._database, self._error = database, error

    def ask(self, machine, sql):
        self._database.execute("BEGIN")
        if machine == 2:
            self._database.execute(self._error)
        (value,) = self._database.execute(sql).fetchone()
        self._database.rollback()
        return str(value)


@pytest.fixture(scope="module")
def database():
    connection = sqlite3.connect(":memory:", isolation_level=None)
    connection.executescript(f"{tpc.TPCB_TABLES}; {tpc.TPCC_TABLES}")
    yield connection
    connection.close()


@pytest.mark.parametrize("name", CONDITIONS)
def test_a_condition_fails_the_run_for_exactly_the_machine_with_a_planted_error(database, name):
    (error,) = [sql for phrase, sql in PLANTED_ERRORS.items() if phrase in name]

    with pytest.raises(SystemExit) as failure:
        check_conditions("trial", Machines(database, error), {name: CONDITIONS[name]})

    (message,) = str(failure.value).splitlines()
    assert "machine 2 of trial" in message and name in message
