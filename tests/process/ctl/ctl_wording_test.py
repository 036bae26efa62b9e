"""dqlite-ctl rewords the library's messages by their text (extension/programs/ctl/terminal/wording.cc), and leaves the user's text alone."""

import re

from controlling import ControllingTest
from processes import REPOSITORY, wait_until


def code_of(path):
    """Returns a C++ source without its lines of comment, and with adjacent literals joined."""
    return re.sub(r'"\s*\n\s*"', "", re.sub(r"(?m)^\s*//.*", "", path.read_text()))


class WordingTest(ControllingTest):
    def test_the_library_has_each_phrase_that_the_command_looks_for(self):
        library = "".join(code_of(path) for module in ("raft", "vfs", "extension") for path in (REPOSITORY / module).rglob("*")
                          if path.suffix in (".h", ".cc") and "ctl" not in path.parent.parts[-2:] and path.name != "dqlite_ctl.cc")
        wording = code_of(REPOSITORY / "extension/programs/ctl/terminal/wording.cc")
        phrases = re.findall(r'(?m)^    \{"([^"]+)",', wording)
        self.assertTrue(phrases)
        phrases += [f" dqlite_{name}(" for name in re.findall(r'"(\w+)"', re.search(r"kCallable\[\] = \{(.*?)\}", wording)[1])]
        self.assertEqual([], [phrase for phrase in phrases if phrase not in library])

    def test_a_name_is_not_reworded(self):
        self.found()
        for name in ("dqlite_cluster.db", "dqlite_drop('my db')", "dqlite_drop('a, b')", "dqlite_drop('a)b')", "dqlite_drop('-y')"):
            self.assertIn(f"cannot drop {name}:", self.ctl("drop", name, "--yes", "--database", "n1", code=1))

    def test_a_call_with_plain_arguments_becomes_a_command(self):
        self.form()
        self.ctl("role", self.addresses["n3"], "spare", *self.here("n1"))
        wait_until(lambda: self.members(*self.here("n1"))["n3"]["role"] == "spare", "the role")
        self.assertRegex(self.ctl("transfer", self.addresses["n3"], *self.here("n1"), code=1), r" 'dqlite-ctl role \d+ voter --database \S+n1'")
