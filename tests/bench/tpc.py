"""The tables and the consistency conditions of the workloads that are derived from TPC-B and TPC-C. See README.md here.

All SQL here runs on both SQLite and PostgreSQL. A condition is a query that returns its number of violations.
The transactions of TPC-C are in cluster_driver/tpcc.cc.
"""

# There is a branch for each worker. With fewer branches, PostgreSQL's writers would mostly wait for the locks of those rows.
BRANCHES = 24
TELLERS, ACCOUNTS = 10 * BRANCHES, 10_000 * BRANCHES

# These sizes must equal those in cluster_driver/tpcc.cc.
WAREHOUSES, DISTRICTS, CUSTOMERS, LAST_NAMES, ITEMS = 8, 10, 300, 100, 10_000
# At first each district has one order for each customer, and this many of them are delivered.
DELIVERED = CUSTOMERS * 7 // 10
FIRST_PAYMENT = 1000


def numbers(column: str, count: int) -> str:
    """Returns a table with the numbers from 1 to `count`, for a FROM clause."""
    return (f"(WITH RECURSIVE numbers({column}) AS (SELECT 1 UNION ALL SELECT {column} + 1 FROM numbers WHERE {column} < {count})"
            f" SELECT {column} FROM numbers) AS all_{column}")


def filler(length: int) -> str:
    return f"'{'x' * length}'"


def count_differences(first: str, second: str) -> str:
    """Returns a query that counts the rows that only one of two queries returns."""
    return f"SELECT count(*) FROM (SELECT * FROM ({first} EXCEPT {second}) AS a UNION ALL SELECT * FROM ({second} EXCEPT {first}) AS b) AS c"


TPCB_TABLES = f"""
    CREATE TABLE tpcb_branch(id INTEGER PRIMARY KEY, balance BIGINT, filler TEXT);
    INSERT INTO tpcb_branch SELECT id, 0, NULL FROM {numbers('id', BRANCHES)};

    CREATE TABLE tpcb_teller(id INTEGER PRIMARY KEY, branch INT, balance BIGINT, filler TEXT);
    INSERT INTO tpcb_teller SELECT id, (id - 1) % {BRANCHES} + 1, 0, NULL FROM {numbers('id', TELLERS)};

    CREATE TABLE tpcb_account(id INTEGER PRIMARY KEY, branch INT, balance BIGINT, filler TEXT);
    INSERT INTO tpcb_account SELECT id, (id - 1) % {BRANCHES} + 1, 0, {filler(84)} FROM {numbers('id', ACCOUNTS)};

    CREATE TABLE tpcb_history(teller INT, branch INT, account INT, amount INT, entered TIMESTAMP)"""

# The first key is the account. The second key determines the teller, the teller's branch, and the amount.
TELLER, BRANCH, AMOUNT = f"$2 % {TELLERS} + 1", f"$2 % {BRANCHES} + 1", "($2 % 10001 - 5000)"
TPCB_TRANSACTION = f"""BEGIN IMMEDIATE;
    UPDATE tpcb_account SET balance = balance + {AMOUNT} WHERE id = $1;
    SELECT balance FROM tpcb_account WHERE id = $1;
    UPDATE tpcb_teller SET balance = balance + {AMOUNT} WHERE id = {TELLER};
    UPDATE tpcb_branch SET balance = balance + {AMOUNT} WHERE id = {BRANCH};
    INSERT INTO tpcb_history VALUES({TELLER}, {BRANCH}, $1, {AMOUNT}, CURRENT_TIMESTAMP);
    COMMIT"""

TPCB_COUNTER = "SELECT count(*) FROM tpcb_history"

TPCB_CONDITIONS = {
    f"the balance of each {table} is the sum of its history": count_differences(
        f"SELECT id, balance FROM tpcb_{table} WHERE balance <> 0",
        f"SELECT {table}, sum(amount) FROM tpcb_history GROUP BY {table} HAVING sum(amount) <> 0")
    for table in ("account", "teller", "branch")}

# The keys are w for the warehouse, d for the district, c for the customer, o for the order, and i for the item.
# Money is in cents, and rates are in hundredths of a percent. `ytd` is the specification's total for the year to date.
TPCC_TABLES = f"""
    CREATE TABLE tpcc_item(i INTEGER PRIMARY KEY, name TEXT, price INT, data TEXT);
    INSERT INTO tpcc_item SELECT i, {filler(19)}, 100 + i * 37 % 9900, {filler(38)} FROM {numbers('i', ITEMS)};

    CREATE TABLE tpcc_warehouse(w INTEGER PRIMARY KEY, name TEXT, address TEXT, tax INT, ytd BIGINT);
    INSERT INTO tpcc_warehouse
        SELECT w, 'warehouse', {filler(56)}, w * 200, {DISTRICTS * CUSTOMERS * FIRST_PAYMENT} FROM {numbers('w', WAREHOUSES)};

    CREATE TABLE tpcc_stock(w INT, i INT, quantity INT, info TEXT, ytd INT, orders INT, remote_orders INT, data TEXT, PRIMARY KEY(w, i));
    INSERT INTO tpcc_stock SELECT w, i, 10 + i * 31 % 91, {filler(240)}, 0, 0, 0, {filler(38)} FROM tpcc_warehouse, tpcc_item ORDER BY w, i;

    CREATE TABLE tpcc_district(w INT, d INT, name TEXT, address TEXT, tax INT, ytd BIGINT, next_order INT, PRIMARY KEY(w, d));
    INSERT INTO tpcc_district
        SELECT w, d, 'district', {filler(56)}, d * 150, {CUSTOMERS * FIRST_PAYMENT}, {CUSTOMERS + 1}
        FROM tpcc_warehouse, {numbers('d', DISTRICTS)} ORDER BY w, d;

    CREATE TABLE tpcc_customer(w INT, d INT, c INT, first_name TEXT, last_name TEXT, address TEXT, credit TEXT, discount INT,
                               balance BIGINT, ytd BIGINT, payments INT, deliveries INT, data TEXT, PRIMARY KEY(w, d, c));
    INSERT INTO tpcc_customer
        SELECT w, d, c, 'first' || (c * 7 % {CUSTOMERS}), 'LASTNAME' || (c % {LAST_NAMES} + 1), {filler(90)},
               CASE WHEN c % 10 = 0 THEN 'BC' ELSE 'GC' END, c * 13 % 5000, {-FIRST_PAYMENT}, {FIRST_PAYMENT}, 1, 0, {filler(400)}
        FROM tpcc_district, {numbers('c', CUSTOMERS)} ORDER BY w, d, c;
    CREATE INDEX tpcc_customer_name ON tpcc_customer(w, d, last_name, first_name);

    CREATE TABLE tpcc_history(customer_w INT, customer_d INT, c INT, w INT, d INT, entered TIMESTAMP, amount INT, data TEXT);
    INSERT INTO tpcc_history SELECT w, d, c, w, d, CURRENT_TIMESTAMP, {FIRST_PAYMENT}, {filler(18)} FROM tpcc_customer;

    CREATE TABLE tpcc_order(w INT, d INT, o INT, c INT, entered TIMESTAMP, carrier INT, lines INT, is_local INT, PRIMARY KEY(w, d, o));
    INSERT INTO tpcc_order
        SELECT w, d, c, c * 7 % {CUSTOMERS} + 1, CURRENT_TIMESTAMP, CASE WHEN c <= {DELIVERED} THEN 1 END, 5 + c % 11, 1
        FROM tpcc_customer ORDER BY 1, 2, 3;
    CREATE INDEX tpcc_order_customer ON tpcc_order(w, d, c, o);

    CREATE TABLE tpcc_new_order(w INT, d INT, o INT, PRIMARY KEY(w, d, o));
    INSERT INTO tpcc_new_order SELECT w, d, o FROM tpcc_order WHERE carrier IS NULL ORDER BY w, d, o;

    CREATE TABLE tpcc_line(w INT, d INT, o INT, line INT, i INT, supplier INT, delivered TIMESTAMP, quantity INT, amount INT, info TEXT,
                           PRIMARY KEY(w, d, o, line));
    INSERT INTO tpcc_line
        SELECT w, d, o, line, (o * 131 + line * 977 + d * 17) % {ITEMS} + 1, w, CASE WHEN carrier IS NOT NULL THEN entered END, 5,
               CASE WHEN carrier IS NULL THEN o + line ELSE 0 END, {filler(24)}
        FROM tpcc_order, {numbers('line', 15)} WHERE line <= lines ORDER BY w, d, o, line;

    CREATE TABLE tpcc_delivery(w INT, carrier INT, entered TIMESTAMP)"""

TPCC_COUNTER = "SELECT (SELECT count(*) FROM tpcc_order) + (SELECT count(*) FROM tpcc_history) + (SELECT count(*) FROM tpcc_delivery)"


def count_wrong_balances(payments: str) -> str:
    """Returns a query that counts the customers whose balance is not their delivered amounts plus the negative amounts of `payments`."""
    delivered = "SELECT w, d, c, amount FROM tpcc_order JOIN tpcc_line USING (w, d, o) WHERE delivered IS NOT NULL"
    balances = "SELECT w, d, c, -balance FROM tpcc_customer"
    return (f"SELECT count(*) FROM (SELECT 1 FROM ({delivered} UNION ALL {payments} UNION ALL {balances}) AS amounts"
            " GROUP BY w, d, c HAVING sum(amount) <> 0) AS wrong")


# The numbers are those of clause 3.3.2. The specification's condition 11 holds only until the first delivery, so this one counts the deliveries.
TPCC_CONDITIONS = {
    "1: a warehouse's total is the sum of its districts' totals": count_differences(
        "SELECT w, ytd FROM tpcc_warehouse", "SELECT w, sum(ytd) FROM tpcc_district GROUP BY w"),
    "2: a district's next order follows its last order and its last new order": """
        SELECT count(*) FROM tpcc_district AS district
        WHERE next_order - 1 <> (SELECT coalesce(max(o), 0) FROM tpcc_order WHERE w = district.w AND d = district.d)
           OR next_order - 1 <> (SELECT max(o) FROM tpcc_new_order WHERE w = district.w AND d = district.d)""",
    "3: a district's new orders are consecutive":
        "SELECT count(*) FROM (SELECT 1 FROM tpcc_new_order GROUP BY w, d HAVING max(o) - min(o) + 1 <> count(*)) AS wrong",
    "4: a district has as many lines as its orders state": count_differences(
        "SELECT w, d, sum(lines) FROM tpcc_order GROUP BY w, d", "SELECT w, d, count(*) FROM tpcc_line GROUP BY w, d"),
    "5: exactly the orders without a carrier are new": count_differences(
        "SELECT w, d, o FROM tpcc_order WHERE carrier IS NULL", "SELECT w, d, o FROM tpcc_new_order"),
    "6: an order has as many lines as it states": count_differences(
        "SELECT w, d, o, lines FROM tpcc_order", "SELECT w, d, o, count(*) FROM tpcc_line GROUP BY w, d, o"),
    "7: exactly the lines of orders with a carrier are delivered":
        "SELECT count(*) FROM tpcc_order JOIN tpcc_line USING (w, d, o) WHERE (carrier IS NULL) <> (delivered IS NULL)",
    "8: a warehouse's total is the sum of its history": count_differences(
        "SELECT w, ytd FROM tpcc_warehouse", "SELECT w, sum(amount) FROM tpcc_history GROUP BY w"),
    "9: a district's total is the sum of its history": count_differences(
        "SELECT w, d, ytd FROM tpcc_district", "SELECT w, d, sum(amount) FROM tpcc_history GROUP BY w, d"),
    "10: a customer's balance is the delivered amount minus the history": count_wrong_balances(
        "SELECT customer_w, customer_d, c, -amount FROM tpcc_history"),
    "11: the orders of a district that are not new have been delivered": count_differences(
        "SELECT w, d, count(*) - count(n.o) FROM tpcc_order LEFT JOIN tpcc_new_order AS n USING (w, d, o) GROUP BY w, d",
        f"SELECT w, d, {DELIVERED} + sum(deliveries) FROM tpcc_customer GROUP BY w, d"),
    "12: a customer's balance is the delivered amount minus the customer's total": count_wrong_balances(
        "SELECT w, d, c, -ytd FROM tpcc_customer"),
    # None of the specification's conditions would notice a lost update of the stock.
    "stock: an item's total is the quantity that was ordered": count_differences(
        "SELECT w, i, ytd FROM tpcc_stock WHERE ytd <> 0",
        f"SELECT supplier, i, sum(quantity) FROM tpcc_line WHERE o > {CUSTOMERS} GROUP BY supplier, i"),
}
