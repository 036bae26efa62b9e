"""docs/messages.md quotes the product's own words, its remedies work without `setup`, and the queries of Troubleshooting and Upgrade work."""

import re
import shutil
import unittest

from controlling import ControllingTest
from manual import blocks, commands_without_setup, console_commands
from processes import REPOSITORY, wait_until

PAGE = "messages.md"
LITERAL = r'"((?:[^"\\\n]|\\.)*)"'


def quoted_messages():
    """Returns the code spans in the first column of the tables of messages. Other programs' messages stand in quotation marks."""
    tables = re.findall(r"^\| message or symptom .*\n((?:\|.*\n)+)", (REPOSITORY / "docs" / PAGE).read_text(), re.M)
    return [message for row in "".join(tables).splitlines() for message in re.findall(r"`(.+?)`", row.split("|")[1])]


def texts_in(source):
    """Returns the string literals of a source. Adjacent ones are joined, as the compiler does."""
    tokens = re.findall(rf"//.*|'(?:[^'\\\n]|\\.)'|((?:{LITERAL}\s*)+)", source)
    return ["".join(re.findall(LITERAL, adjacent)) for adjacent, _ in tokens if adjacent]


class QuotationsTest(unittest.TestCase):
    def test_adjacent_literals_are_joined_and_comments_are_left_out(self):
        self.assertEqual(["disk full", "x"], texts_in('f(\'"\', "disk "\n  "full" + a + "x");  // "no leader"'))

    def test_the_product_has_every_quoted_message(self):
        sources = [path for folder in ("codec", "raft", "vfs", "extension") for path in (REPOSITORY / folder).rglob("*")
                   if path.suffix in (".c", ".cc", ".h")]
        texts = "\n".join(text for path in sources for text in texts_in(path.read_text()))
        messages = quoted_messages()
        self.assertGreater(len(messages), 40)
        self.assertEqual([], [message for message in messages if message not in texts])


class QueriesTest(ControllingTest):
    def test_a_follower_names_the_long_transaction_of_another_machine(self):
        query, = blocks("troubleshooting.md", "Commits are slow", "sql")
        self.form()
        self.nodes["n1"].insert(1)
        self.nodes["n1"].sql("BEGIN IMMEDIATE")
        wait_until(lambda: "a long write transaction is blocking other writers" in str(self.nodes["n2"].query(query)), "the message")

    def test_the_first_query_needs_no_majority(self):
        query, = blocks("troubleshooting.md", "Begin in SQL", "sql")
        self.form()
        self.nodes["n2"].kill()
        self.nodes["n3"].kill()
        wait_until(lambda: "no leader is known" in str(self.nodes["n1"].query(query)), "the message")

    def test_the_queries_of_an_upgrade_show_the_versions_and_the_host(self):
        members, host = blocks("upgrade.md", "Upgrade the library", "sql")
        self.form()
        node = self.nodes["n1"]
        version, = node.sql("SELECT dqlite_version()")
        wait_until(lambda: [tuple(row[2:]) for row in node.query(members)] == [(1, version, None)] * 3, "three ready members")
        self.assertEqual([node.pid], [int(process) for process in node.sql(host)])


class ProceduresTest(ControllingTest):
    def follow(self, command):
        done = self.shell(command)
        self.assertEqual(0, done.returncode, done.stderr)

    def expect(self, message, subcommand="status"):
        """Waits until dqlite-ctl prints, on the machine n1, a message that the page quotes."""
        self.assertIn(message, quoted_messages())
        wait_until(lambda: message in self.ctl(subcommand, *self.here("n1"), code=None), message)

    def test_a_member_without_its_identity_rejoins(self):
        self.form()
        self.nodes["n1"].insert(1)
        self.nodes["n1"].end()
        (self.node_directory / "identity").unlink()
        self.assertIn("identity is unknown", self.refusal(self.uri("n1")))
        self.follow(console_commands("replace.md", "Rejoin")[1].text.removeprefix("sudo ").replace("/var/lib/app.old", "../old"))
        rejoined = self.enter(self.uri("n1") + "&join=" + ",".join(self.addresses.values()))
        self.ctl("wait", *self.here("n1"))
        self.assertEqual([1], rejoined.rows())

    def test_a_dead_member_and_then_a_lost_majority(self):
        self.form()
        self.nodes["n1"].insert(1)
        self.nodes["n3"].kill()
        self.expect("is not responding")
        self.nodes["n2"].kill()
        self.expect("no leader is known")
        self.nodes["n1"].kill()
        self.follow(commands_without_setup("replace.md", "Recover")[0])
        self.open("n1").insert(2)
        self.assertEqual([1, 2], self.nodes["n1"].rows())

    def test_a_single_node_gets_a_backup_in_place_of_its_corrupt_file(self):
        host = self.found()
        host.insert(1)
        self.ctl("backup", "backup.db", *self.here("n1"))
        host.insert(2)
        self.ctl("checkpoint", *self.here("n1"))
        with open(self.directory / "n1/app.db", "r+b") as file:
            file.seek(5000)
            file.write(b"corrupt")
        self.expect("is corrupt", "verify")
        host.end()
        shutil.copyfile(self.directory / "backup.db", self.directory / "n1/app.db")
        host = self.enter()
        host.insert(3)
        self.assertEqual([1, 3], host.rows())
        self.ctl("verify", *self.here("n1"))

    def test_a_single_node_without_its_identity_continues_from_its_files(self):
        host = self.found()
        host.insert(1)
        host.end()
        (self.node_directory / "identity").unlink()
        self.node_directory.rename(self.directory / "old")
        host = self.enter()
        host.insert(2)
        self.assertEqual([1, 2], host.rows())
