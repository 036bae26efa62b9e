"""Several histories in one archive: a restore gives the one that was asked for, or lists the choices."""

import re
import shutil

from archiving import DAY, HOUR, MINUTE, ArchiveTest
from processes import REPOSITORY


class BranchTest(ArchiveTest):
    PRELOADED = (REPOSITORY / "tests" / "released" / "same_identity.c",)  # as in a cloned virtual machine

    def setUp(self):
        super().setUp()
        self.common = self.write(self.alone())
        self.end("n1")
        shutil.copytree(self.directory / "n1", self.directory / "n2", ignore=shutil.ignore_patterns("door"))
        # A node skips a random number of terms when it starts.
        self.faults("n1").fixed_numbers, self.faults("n2").fixed_numbers = 2, 1

    def write_piece(self, name):
        self.advance(MINUTE)
        state = self.write(self.nodes[name])
        self.nodes[name].archive_now()
        return state

    def with_term(self, state, name):
        return f"{state.position}/{self.nodes[name].status('term')}"

    def open_both(self):
        for name in ("n1", "n2"):
            self.open(name).rows()

    def check_choices(self, at, *states):
        choices = set(re.findall(r"p-[0-9a-f]+-[0-9a-f]+/\d+", self.refusal(at)))
        self.assertEqual({state.content for state in states}, {self.try_restore(choice)[0] for choice in choices}, choices)

    def check_set_back(self, first, second):
        """`second` is the copy to which the directory is set back. Returns by how much its term is higher."""
        self.open(first)
        undone = [self.write_piece(first) for _ in range(3)]
        positions = [self.with_term(state, first) for state in undone]
        self.end(first)
        self.advance(HOUR)
        self.open(second)
        newer = self.write_piece(second)
        self.check_choices("latest", undone[-1], newer)
        self.check_choices(undone[1].time, self.common, undone[1])
        self.assertIn("another copy of this cluster", self.nodes[second].warning())
        self.nodes[second].sql("SELECT dqlite_archive_choose()")
        newer = self.write_piece(second)
        self.check_restore(newer, "latest")
        for state in (self.common, newer):
            self.check_restore(state, state.time)
        for state, position in zip(undone, positions):
            self.check_restore(state, position)
        self.check_restore(self.common)
        self.check_restore(newer, self.with_term(newer, second))
        self.assertIn(self.with_term(newer, second), self.refusal(newer.position))
        self.assertEqual(2, len(self.spans()))
        return self.nodes[second].status("term") - int(positions[0].partition("/")[2])

    def test_a_directory_that_is_set_back_begins_a_branch_in_a_higher_term(self):
        self.assertGreater(self.check_set_back("n1", "n2"), 0)

    def test_a_directory_that_is_set_back_begins_a_branch_in_a_lower_term(self):
        self.assertLess(self.check_set_back("n2", "n1"), 0)

    def test_a_clone_beside_the_original_is_never_guessed_at(self):
        self.open_both()
        states = [(name, self.write_piece(name)) for name in ("n1", "n2", "n1", "n2")]
        for name, state in states:
            self.check_restore(state, self.with_term(state, name))
        self.check_choices("latest", states[2][1], states[3][1])
        self.check_choices(states[1][1].time, states[0][1], states[1][1])
        self.check_restore(self.common, self.common.time)
        # Neither deletes what the other needs.
        self.configure(keep="1h")
        for _ in range(3):
            states = [(name, self.write_piece(name)) for name in self.nodes]
            self.advance(DAY)
            self.settle()
        for name, state in states:
            self.check_restore(state, self.with_term(state, name))

    def test_a_clone_in_the_same_term_never_gives_a_state_that_nobody_had(self):
        self.faults("n1").fixed_numbers = self.faults("n2").fixed_numbers
        self.open_both()
        self.assertEqual(self.nodes["n1"].status("term"), self.nodes["n2"].status("term"))
        for name in ("n1", "n2", "n2", "n1", "n1", "n2"):
            self.advance(MINUTE)
            self.write(self.nodes[name])
            self.nodes[name].attempt("SELECT dqlite_archive_now()")
        self.check_restore(self.common)
        for at in ("latest", *(state.position for state in self.states), *(state.time for state in self.states)):
            content, error = self.try_restore(at)
            self.assertTrue(error or content in [state.content for state in self.states], at)
        self.assertIn("two histories", self.refusal("latest"))
        self.advance(DAY)
        self.wait(lambda: any("a copy of" in node.warning() for node in self.nodes.values()), "the warning of the drill")


class RecoveryTest(ArchiveTest):
    def test_a_forced_recovery_begins_another_folder_and_leaves_the_old_one_alone(self):
        self.configure(keep="1h")
        self.form()
        node = self.nodes["n3"]
        old = self.write(node)
        self.write(node)
        node.archive_now()
        self.kill("n1", "n2")
        self.advance(MINUTE)
        node.insist("SELECT dqlite_recover('force')", also="nothing to recover|voters is reachable")
        self.wait(lambda: len(list(self.store.iterdir())) == 2, "the folder of the new cluster")
        new = self.write(node)
        node.archive_now()
        self.assertEqual(2, len(set(self.spans("cluster_id"))))
        self.check_restore(new, "latest")
        for state in (old, new):
            self.check_restore(state)
            self.check_restore(state, state.time)
        while self.try_restore(new.position)[0]:
            self.write(node)
            node.archive_now()
            node.sql("SELECT dqlite_checkpoint()")
            self.advance(DAY + MINUTE)
            self.settle()
        self.check_restore(old)
        self.check_restore(self.states[-1], "latest")
