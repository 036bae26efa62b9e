"""Objects of an archive that are damaged, and the deletion of old ones."""

import contextlib
import errno
import os
import unittest

import child
from archiving import DAY, HANG, HOUR, MINUTE, READ, REMOVE, ArchiveTest, last_index, time_text
from processes import IS_LONG


def remove(path):
    path.unlink()


def cut_off(path):
    os.truncate(path, path.stat().st_size // 2)


def change(path):
    content = bytearray(path.read_bytes())
    content[-len(content) // 3] ^= 1
    path.write_bytes(content)


def rename(path):
    """Changes the time in the name by a millisecond."""
    numbers = path.name.split("-")
    numbers[4] = f"{int(numbers[4], 16) + 1:016x}"
    path.rename(path.with_name("-".join(numbers)))


DAMAGES = (remove, cut_off, change, rename)


class DaysTest(ArchiveTest):
    def begin(self, **settings):
        self.configure(**settings)
        self.node = self.alone()
        self.wait(lambda: self.objects("drill"), "the first drill")

    def write_piece(self):
        state = self.write(self.node)
        self.node.archive_now()
        return state

    def wait_for_base(self, seconds=DAY + MINUTE):
        bases = set(self.objects("base"))
        self.advance(seconds)
        self.wait(lambda: set(self.objects("base")) - bases, "a new base")
        self.settle()

    def pass_days(self, count):
        for _ in range(count):
            self.write_piece()
            self.node.sql("SELECT dqlite_checkpoint()")
            self.wait_for_base()


class DamageTest(DaysTest):
    @contextlib.contextmanager
    def damaged(self, path, damage):
        content, names = path.read_bytes(), set(path.parent.iterdir())
        damage(path)
        yield
        for other in set(path.parent.iterdir()) - names:
            other.unlink()
        path.write_bytes(content)

    def check_damaged_piece(self, path, damage, newest_base, is_last):
        errors = self.check_right_or_refused()
        first = int(path.name.split("-")[2], 16) + 1
        self.assertEqual([], [state for state in errors if state.index < first], errors)
        if first > newest_base:
            later = [state for state in self.states if state.index >= first]
            self.assertEqual(later, list(errors))
            for error in errors.values():
                self.assertRegex(error, "p-[0-9a-f]+-[0-9a-f]+")
                if damage is not remove:
                    self.assertIn(path.name[:60], error)
            # Nothing tells of a last piece that is missing.
            if damage is not remove or not is_last:
                self.refusal("latest")
                self.refusal(later[-1].time)

    def test_a_restore_is_right_or_refused_whichever_object_is_damaged(self):
        self.begin(every="1h", keep="forever")
        self.write_piece()
        self.pass_days(1)
        for _ in range(3):
            self.write_piece()
        self.end("n1")
        newest_base, last_piece = last_index(self.objects("base")[-1]), self.objects("log")[-1]
        for path in self.objects():
            for damage in DAMAGES:
                with self.subTest(path=path.relative_to(self.store), damage=damage.__name__), self.damaged(path, damage):
                    if path.parent.name == "log":
                        self.check_damaged_piece(path, damage, newest_base, path == last_piece)
                    elif path.parent.name == "drill" or last_index(path) == newest_base:
                        self.check_whole()  # the older base serves
                    else:
                        self.assertEqual([], [state for state in self.check_right_or_refused() if state.index >= newest_base])
        self.check_whole()

    def check_drill(self, folder, damage):
        """Damages an object of the newest state, when there is something to delete."""
        self.configure(keep="forever")
        self.pass_days(2)
        self.write_piece()
        self.write_piece()
        self.configure(keep="1h")
        pieces = [path for path in self.objects("log") if last_index(path) >= self.states[-2].index]
        damage(pieces[0] if folder == "log" else self.objects(folder)[-1])
        kept = set(self.objects()) - set(self.objects("drill"))
        self.wait_for_base()
        # A listing shows that a piece or a head is missing. The drill then follows the new base, and passes.
        if damage is not remove or folder == "pages":
            self.assertEqual(set(), kept - set(self.objects()))
        if (folder, damage) != ("base", remove):  # the older base still leads to every state
            self.assertTrue(self.node.warning())
        self.check_restore(self.write_piece(), "latest")
        self.check_right_or_refused()

    def test_the_drill_finds_a_changed_piece_and_nothing_is_deleted(self):
        self.begin()
        self.check_drill("log", change)
        self.assertIn("drill", self.node.warning())
        self.assertTrue(any(problem for problem, in self.spans("drill_problem")))
        self.pass_days(1)
        self.assertNotIn("drill", self.node.warning())

    @unittest.skipUnless(IS_LONG, "belongs to the long run")
    def test_the_drill_finds_each_kind_of_damage(self):
        self.begin()
        for folder in ("log", "pages", "base"):
            for damage in DAMAGES:
                with self.subTest(folder=folder, damage=damage.__name__):
                    self.check_drill(folder, damage)


class DeletionTest(DaysTest):
    def check_kept(self, keep_s):
        """Checks that each moment within `keep` can be restored."""
        oldest = time_text(self.now() - keep_s)
        older = [state for state in self.states if state.time <= oldest]
        self.check_restore(older[-1], oldest)
        self.check_restores(self.states[len(older):])
        self.check_restore(self.states[-1], "latest")
        return self.check_right_or_refused(older)

    def prepare_deletion(self):
        """The next drill is followed by a deletion."""
        self.begin(keep="forever")
        self.pass_days(3)
        self.write_piece()
        self.configure(keep="1h")

    def test_old_objects_are_deleted_and_each_moment_within_keep_remains(self):
        self.begin(keep="2d")
        (self.store / "README").write_text("not an object")
        self.pass_days(5)
        self.assertIn(self.states[0], self.check_kept(2 * DAY))
        self.assertLessEqual(len(self.objects("base")), 4)
        self.assertTrue((self.store / "README").exists())
        self.assertEqual("", self.node.warning())

    def test_a_deletion_that_is_killed_is_completed_later(self):
        self.prepare_deletion()
        first = [path for path in self.objects() if path.parent.name not in ("drill", "origin") and last_index(path) <= self.states[0].index]
        for spared in range(6) if IS_LONG else (1,):
            self.faults("n1").fail(REMOVE, HANG, spared=spared)
            self.advance(DAY + MINUTE)
            self.wait(lambda: self.faults("n1").hits, "the deletion")
            self.kill("n1")
            self.faults("n1").heal()
            self.check_kept(HOUR)
            self.assertEqual(1, len(self.spans()))
            self.configure(keep="forever")
            self.node = self.open("n1")
            self.node.archive_now()
            self.settle()
            self.pass_days(2)
            self.write_piece()
            self.configure(keep="1h")
        self.pass_days(2)
        self.assertEqual([], [path for path in first if path.exists()])
        self.check_kept(HOUR)

    def test_a_deletion_that_is_forbidden_is_reported_and_stops_nothing(self):
        self.prepare_deletion()
        self.faults("n1").fail(REMOVE, errno.EPERM)
        self.pass_days(1)
        self.assertIn(os.strerror(errno.EPERM), self.node.warning())
        self.write_piece()
        self.check_whole()
        self.faults("n1").heal()
        self.pass_days(1)
        self.assertEqual("", self.node.warning())
        self.assertIn(self.states[0], self.check_kept(HOUR))

    def test_a_restore_whose_objects_are_deleted_is_refused(self):
        self.prepare_deletion()
        state, piece = self.states[0], next(path for path in self.objects("log") if last_index(path) >= self.states[0].index)
        self.faults("visitor").fail(READ, HANG, "*/log/*")
        self.visitor.send(child.query, "SELECT dqlite_restore(?, ?, ?, ?)", "old.db", state.position, str(self.store), "app.db")
        self.wait(lambda: self.faults("visitor").hits, "the restore to read a piece")
        while piece.exists():
            self.pass_days(1)
        self.faults("visitor").heal()
        self.assertNotEqual(0, self.visitor.outcome()[0])
        self.assertEqual([], list(self.directory.glob("old.db*")))
        self.check_kept(HOUR)

    def test_the_last_state_outlasts_an_idle_month(self):
        self.begin()
        self.pass_days(1)
        for _ in range(5):
            self.wait_for_base(7 * DAY + MINUTE)
            self.assertEqual("", self.node.warning())
        self.assertLessEqual(len(self.objects("base")), 3)
        self.check_kept(7 * DAY)
        self.write_piece()
        self.check_kept(7 * DAY)

    def test_a_clock_that_jumps_by_years_costs_two_bases_at_most(self):
        self.begin()
        self.pass_days(4)
        bases = self.objects("base")
        self.write_piece()
        self.wait_for_base(3650 * DAY)
        self.write_piece()
        self.advance(-3650 * DAY)
        self.assertEqual([], [path for path in bases[2:] if not path.exists()])
        self.check_restores(self.states[2:])
        # The objects from the future delay neither pieces nor bases.
        self.wait_archived(self.write(self.node))
        self.pass_days(1)
        self.check_restores(self.states[2:])
        self.check_restore(self.states[-1], "latest")
