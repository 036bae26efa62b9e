#include "tests/bench/cluster_driver/tpcc.h"

#include <algorithm>
#include <random>
#include <tuple>
#include <utility>
#include <vector>

#include "tests/bench/cluster_driver/posix.h"

namespace dqlite::bench {
namespace {

// These sizes must equal those in tests/bench/tpc.py.
constexpr int64_t kWarehouses = 8;
constexpr int64_t kDistricts = 10;
constexpr int64_t kCustomers = 300;
constexpr int64_t kLastNames = 100;
constexpr int64_t kItems = 10'000;

// An order with this item is rolled back.
constexpr int64_t kUnknownItem = kItems + 1;

enum class Kind { kNewOrder, kPayment, kOrderStatus, kDelivery, kStockLevel };

struct OrderLine {
  int64_t item;
  int64_t supplier;
  int64_t quantity;
};

// The input of a request. Each kind of transaction uses only a part of it.
struct Input {
  Kind kind = Kind::kNewOrder;
  int64_t district = 0;
  int64_t customer = 0;
  int64_t last_name = 0;  // if this is not 0, a payment or an order status finds the customer by name
  int64_t payer_warehouse = 0;
  int64_t payer_district = 0;
  int64_t amount = 0;
  int64_t carrier = 0;
  int64_t stock_threshold = 0;
  std::vector<OrderLine> lines;
};

// Chooses the input of requests, as a terminal of the specification does.
class Terminal {
 public:
  explicit Terminal(int64_t warehouse) : warehouse_(warehouse) {}

  Input next_input() {
    std::discrete_distribution<int> mix({45, 43, 4, 4, 4});  // in the order of Kind
    return input_for(static_cast<Kind>(mix(random_)));
  }

  Input input_for(Kind kind) {
    Input input;
    input.kind = kind;
    input.district = uniform(1, kDistricts);
    input.customer = skewed(127, kCustomers);
    if (happens(60)) input.last_name = skewed(31, kLastNames);

    const bool is_remote_payer = happens(15);
    input.payer_warehouse = is_remote_payer ? other_warehouse() : warehouse_;
    input.payer_district = is_remote_payer ? uniform(1, kDistricts) : input.district;
    input.amount = uniform(100, 500'000);
    input.carrier = uniform(1, 10);
    input.stock_threshold = uniform(10, 20);
    if (kind == Kind::kNewOrder) input.lines = order_lines();
    return input;
  }

 private:
  std::vector<OrderLine> order_lines() {
    std::vector<OrderLine> lines(uniform(5, 15));
    for (OrderLine& line : lines) {
      line.item = skewed(1023, kItems);
      line.supplier = happens(1) ? other_warehouse() : warehouse_;
      line.quantity = uniform(1, 10);
    }

    // All orders lock their rows of stock in the same order, so that PostgreSQL has no deadlocks.
    std::ranges::sort(lines, {}, [](const OrderLine& line) { return std::pair(line.item, line.supplier); });
    if (happens(1)) lines.back().item = kUnknownItem;
    return lines;
  }

  int64_t uniform(int64_t low, int64_t high) { return std::uniform_int_distribution(low, high)(random_); }
  bool happens(int percent) { return uniform(1, 100) <= percent; }
  // NURand of clause 2.1.6. The masks are reduced along with the tables.
  int64_t skewed(int64_t mask, int64_t largest) {
    return (uniform(0, mask) | uniform(1, largest)) % largest + 1;
  }
  int64_t other_warehouse() { return (warehouse_ - 1 + uniform(1, kWarehouses - 1)) % kWarehouses + 1; }

  int64_t warehouse_;
  std::mt19937_64 random_{std::random_device()()};
};

class Tpcc final : public Application {
 public:
  Tpcc(std::unique_ptr<Client> client, std::string begin, int64_t warehouse)
      : client_(std::move(client)), begin_(std::move(begin)), warehouse_(warehouse), terminal_(warehouse) {
    // Each kind runs once without a commit, so that its statements are prepared before the measurement.
    for (const Kind kind :
         {Kind::kNewOrder, Kind::kPayment, Kind::kOrderStatus, Kind::kDelivery, Kind::kStockLevel}) {
      input_ = terminal_.input_for(kind);
      input_.last_name = 1;
      std::ignore = run_transaction("ROLLBACK");
    }
  }

  bool choose_request() override {
    input_ = terminal_.next_input();
    return !only_reads() && !has_unknown_item();
  }

  Failure attempt() override { return run_transaction(has_unknown_item() ? "ROLLBACK" : "COMMIT"); }

 private:
  [[nodiscard]] bool only_reads() const {
    return input_.kind == Kind::kOrderStatus || input_.kind == Kind::kStockLevel;
  }

  [[nodiscard]] bool has_unknown_item() const {
    return !input_.lines.empty() && input_.lines.back().item == kUnknownItem;
  }

  Failure run_transaction(const std::string& end) {
    try {
      run(only_reads() ? "BEGIN" : begin_);
      run_statements();
      run(end);
    } catch (const Failure& failure) {
      return failure;
    }
    return {};
  }

  void run_statements() {
    switch (input_.kind) {
      case Kind::kNewOrder:
        return new_order();
      case Kind::kPayment:
        return payment();
      case Kind::kOrderStatus:
        return order_status();
      case Kind::kDelivery:
        return delivery();
      case Kind::kStockLevel:
        return stock_level();
    }
  }

  // Clause 2.4.2.
  void new_order() {
    const int64_t district = input_.district;
    read_row(
        "SELECT discount, last_name, credit, tax FROM tpcc_customer JOIN tpcc_warehouse USING (w)"
        " WHERE w = $1 AND d = $2 AND c = $3",
        {warehouse_, district, input_.customer});
    const int64_t order =
        read_row("SELECT next_order, tax FROM tpcc_district WHERE w = $1 AND d = $2 FOR UPDATE",
                 {warehouse_, district})[0];
    run("UPDATE tpcc_district SET next_order = $3 WHERE w = $1 AND d = $2",
        {warehouse_, district, order + 1});

    const bool is_local = std::ranges::all_of(
        input_.lines, [this](const OrderLine& line) { return line.supplier == warehouse_; });
    run("INSERT INTO tpcc_order VALUES($1, $2, $3, $4, CURRENT_TIMESTAMP, NULL, $5, $6)",
        {warehouse_, district, order, input_.customer, std::ssize(input_.lines), is_local});
    run("INSERT INTO tpcc_new_order VALUES($1, $2, $3)", {warehouse_, district, order});

    int64_t number = 0;
    for (const OrderLine& line : input_.lines) add_line(order, ++number, line);
  }

  void add_line(int64_t order, int64_t number, const OrderLine& line) {
    const Rows items = run("SELECT price, name, data FROM tpcc_item WHERE i = $1", {line.item});
    if (items.empty()) return;
    const int64_t amount = line.quantity * items[0][0];

    const Values stock =
        read_row("SELECT quantity, ytd, info, data FROM tpcc_stock WHERE w = $1 AND i = $2 FOR UPDATE",
                 {line.supplier, line.item});
    int64_t remaining = stock[0] - line.quantity;
    if (remaining < 10) remaining += 91;
    run("UPDATE tpcc_stock SET quantity = $3, ytd = $4, orders = orders + 1, remote_orders = remote_orders + $5"
        " WHERE w = $1 AND i = $2",
        {line.supplier, line.item, remaining, stock[1] + line.quantity, line.supplier != warehouse_});

    run("INSERT INTO tpcc_line VALUES($1, $2, $3, $4, $5, $6, NULL, $7, $8, 'xxxxxxxxxxxxxxxxxxxxxxxx')",
        {warehouse_, input_.district, order, number, line.item, line.supplier, line.quantity, amount});
  }

  // Clause 2.5.2. The new totals are computed here, so that a lost update violates a consistency condition.
  void payment() {
    const int64_t amount = input_.amount;
    const int64_t warehouse_total =
        read_row("SELECT ytd, name, address FROM tpcc_warehouse WHERE w = $1 FOR UPDATE", {warehouse_})[0];
    run("UPDATE tpcc_warehouse SET ytd = $2 WHERE w = $1", {warehouse_, warehouse_total + amount});

    const int64_t district_total =
        read_row("SELECT ytd, name, address FROM tpcc_district WHERE w = $1 AND d = $2 FOR UPDATE",
                 {warehouse_, input_.district})[0];
    run("UPDATE tpcc_district SET ytd = $3 WHERE w = $1 AND d = $2",
        {warehouse_, input_.district, district_total + amount});

    const int64_t warehouse = input_.payer_warehouse;
    const int64_t district = input_.payer_district;
    const int64_t customer = find_customer(warehouse, district);
    const int64_t balance = read_row(
        "SELECT balance, first_name, last_name, address, credit FROM tpcc_customer"
        " WHERE w = $1 AND d = $2 AND c = $3 FOR UPDATE",
        {warehouse, district, customer})[0];
    run("UPDATE tpcc_customer SET balance = $4, ytd = ytd + $5, payments = payments + 1, data = CASE credit"
        " WHEN 'BC' THEN substr(c || ' ' || d || ' ' || w || ' ' || $5 || ' ' || data, 1, 500) ELSE data END"
        " WHERE w = $1 AND d = $2 AND c = $3",
        {warehouse, district, customer, balance - amount, amount});

    run("INSERT INTO tpcc_history VALUES($1, $2, $3, $4, $5, CURRENT_TIMESTAMP, $6, 'warehouse    district')",
        {warehouse, district, customer, warehouse_, input_.district, amount});
  }

  // Clause 2.6.2.
  void order_status() {
    const Values customer{warehouse_, input_.district, find_customer(warehouse_, input_.district)};
    read_row("SELECT balance, first_name, last_name FROM tpcc_customer WHERE w = $1 AND d = $2 AND c = $3",
             customer);
    const Values order = read_row(
        "SELECT o, lines, entered, carrier FROM tpcc_order WHERE w = $1 AND d = $2 AND c = $3 ORDER BY o DESC LIMIT 1",
        customer);

    const Rows lines = run(
        "SELECT i, supplier, quantity, amount, delivered FROM tpcc_line WHERE w = $1 AND d = $2 AND o = $3",
        {warehouse_, input_.district, order[0]});
    if (std::ssize(lines) != order[1]) fail("TPC-C", "a reader saw an order with the wrong number of lines");
  }

  // Clause 2.7.4. The table of deliveries takes the place of the result file.
  void delivery() {
    for (int64_t district = 1; district <= kDistricts; district++) {
      const Rows oldest =
          run("SELECT o FROM tpcc_new_order WHERE w = $1 AND d = $2 ORDER BY o LIMIT 1 FOR UPDATE",
              {warehouse_, district});
      if (!oldest.empty()) deliver(district, oldest[0][0]);
    }
    run("INSERT INTO tpcc_delivery VALUES($1, $2, CURRENT_TIMESTAMP)", {warehouse_, input_.carrier});
  }

  void deliver(int64_t district, int64_t order) {
    const Values key{warehouse_, district, order};
    run("DELETE FROM tpcc_new_order WHERE w = $1 AND d = $2 AND o = $3", key);
    const int64_t customer = read_row("SELECT c FROM tpcc_order WHERE w = $1 AND d = $2 AND o = $3", key)[0];
    run("UPDATE tpcc_order SET carrier = $4 WHERE w = $1 AND d = $2 AND o = $3",
        {warehouse_, district, order, input_.carrier});
    run("UPDATE tpcc_line SET delivered = CURRENT_TIMESTAMP WHERE w = $1 AND d = $2 AND o = $3", key);

    const int64_t total =
        read_row("SELECT sum(amount) FROM tpcc_line WHERE w = $1 AND d = $2 AND o = $3", key)[0];
    run("UPDATE tpcc_customer SET balance = balance + $4, deliveries = deliveries + 1"
        " WHERE w = $1 AND d = $2 AND c = $3",
        {warehouse_, district, customer, total});
  }

  // Clause 2.8.2.
  void stock_level() {
    const int64_t next_order = read_row("SELECT next_order FROM tpcc_district WHERE w = $1 AND d = $2",
                                        {warehouse_, input_.district})[0];
    run("SELECT count(*) FROM tpcc_stock WHERE w = $1 AND quantity < $5"
        " AND i IN (SELECT i FROM tpcc_line WHERE w = $1 AND d = $2 AND o >= $3 AND o < $4)",
        {warehouse_, input_.district, next_order - 20, next_order, input_.stock_threshold});
  }

  // Returns the customer of the input. Of several customers with its last name, it returns the middle one.
  int64_t find_customer(int64_t warehouse, int64_t district) {
    if (input_.last_name == 0) return input_.customer;

    const Rows customers = run(
        "SELECT c FROM tpcc_customer WHERE w = $1 AND d = $2 AND last_name = 'LASTNAME' || $3 ORDER BY first_name",
        {warehouse, district, input_.last_name});
    if (customers.empty()) fail("TPC-C", "no customer has the requested last name");
    return customers[(customers.size() - 1) / 2][0];
  }

  // Throws the Failure of a statement that was refused.
  Rows run(const std::string& sql, const Values& values = {}) {
    Rows rows;
    Failure failure = client_->execute(sql, values, &rows);
    if (!failure.message.empty()) throw std::move(failure);
    return rows;
  }

  Values read_row(const std::string& sql, const Values& values) {
    Rows rows = run(sql, values);
    if (rows.size() != 1) fail("TPC-C", "expected exactly one row from " + sql);
    return std::move(rows[0]);
  }

  std::unique_ptr<Client> client_;
  std::string begin_;
  int64_t warehouse_;
  Terminal terminal_;
  Input input_;
};

}  // namespace

std::unique_ptr<Application> start_tpcc(std::unique_ptr<Client> client, std::string begin, int worker) {
  return std::make_unique<Tpcc>(std::move(client), std::move(begin), worker % kWarehouses + 1);
}

}  // namespace dqlite::bench
