"""Helpers for the tests of role=standby."""

from controlling import ControllingTest
from encrypted import put
from nodes import Node
from processes import free_port, wait_until
from sharing import TIMEOUT_S


class ReplicasTest(ControllingTest):
    def prepare(self, name: str) -> None:
        self.addresses.setdefault(name, f"127.0.0.1:{free_port()}")
        (self.directory / name).mkdir(exist_ok=True)
        put(self.directory / f"{name}.key", self.key)

    def add(self, name: str, parameters: str = "") -> Node:
        self.prepare(name)
        return self.open(name, f"tls={name}.key&{parameters}", joins=True)

    def expect(self, node: Node, sql: str, rows: list) -> None:
        wait_until(lambda: node.attempt(sql) == (0, rows), f"{rows} from {sql}", TIMEOUT_S)

    def expect_member(self, node: Node, name: str, column: str, *values: object) -> None:
        self.expect(node, f"SELECT {column} FROM dqlite_cluster WHERE address = '{self.addresses[name]}'", list(values))

    def expect_voters(self, node: Node, count: int) -> None:
        self.expect(node, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'", [count])

    def expect_warning(self, node: Node, text: str) -> None:
        wait_until(lambda: text in (node.status("warning") or ""), f"the warning '{text}'", TIMEOUT_S)
