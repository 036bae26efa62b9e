"""New machines of which some run the previous release."""

import child
from existing_data import ExistingDataTest, application
from nodes import NODES
from processes import EXTENSION, IS_LONG, wait_until
from releases import PREVIOUS, released
from retries import RESERVED

ROUNDS = 8 if IS_LONG else 2  # the machines are ordered by a random number


class FoundingTest(ExistingDataTest):
    release = PREVIOUS

    def launch_all(self, older):
        for name in NODES:
            if name in older:
                self.launch_older(name)
            else:
                self.launch(name, database="")

    def launch_older(self, name):
        self.extension = released(self.release)
        program = self.programs[name] = self.idle(["env", f"DQLITE_DATABASE={name}/", f"DQLITE_LISTEN={self.addresses[name]}", f"DQLITE_JOIN={self.join()}"])
        self.extension = EXTENSION
        program.run(child.enter, ":memory:")
        program.send(application, f"{name}/app.db")

    def check_one_cluster(self):
        self.assertEqual(1, len({program.status("cluster_id") for program in self.programs.values()}))

    def check_the_release_reads_the_stored_reservations(self):
        self.make("n1/users.db", "old")
        self.launch_all(older=[])
        self.expect_rows([])
        for program in self.programs.values():
            program.kill()
        for name in ("n2", "n3"):
            self.launch_older(name)
        self.expect_rows([], ["n2", "n3"])

        reader = self.programs["n2"].enter("file:n2/users.db?vfs=dqlite&timeout=100ms", 0)
        self.assertIn(RESERVED, reader.fails("SELECT * FROM t")[1])


class MixedFoundingTest(FoundingTest):
    def test_the_previous_release_reads_the_stored_reservations(self):
        self.check_the_release_reads_the_stored_reservations()

    def test_machines_of_the_previous_release_give_and_receive_the_first_data(self):
        for older in (["n1"], ["n2", "n3"]):
            self.reset()
            self.make("n1/app.db", "old")
            self.launch_all(older)
            self.expect_rows(["old"])
            self.check_one_cluster()

    def test_empty_machines_become_one_cluster(self):
        for number in range(ROUNDS):
            self.reset()
            self.launch_all(older=NODES[1 + number % 2:])
            self.expect_rows([])
            self.check_one_cluster()

    def test_older_machines_replace_no_file(self):
        for number in range(ROUNDS):
            self.reset()
            holder = ("n1", "n2")[number % 2]
            self.make("n1/app.db", "old")
            self.make(f"{holder}/unopened.db", "unopened")
            self.launch_all(older=NODES[1 + number % 2:])

            self.expect_rows(["old"], ["n1"])
            for name in ("n2", "n3"):
                self.programs[name].outcome()
                self.assertEqual(["old"], self.programs[name].insist(application, f"{name}/app.db", also=RESERVED))
            self.assertEqual(["unopened"], self.programs["n3"].insist(application, "n3/unopened.db", also=RESERVED))
            self.assertEqual([], self.files_aside())
            self.check_one_cluster()

    def test_an_older_machine_does_not_take_the_name_of_an_interrupted_adoption(self):
        self.make("n1/app.db", "old")
        self.make("n1/users.db.dqlite-adopting", "interrupted")
        self.launch_all(older=["n3"])
        self.expect_rows(["old"], ["n1", "n2"])
        self.programs["n3"].outcome()

        self.assertEqual(["interrupted"], self.programs["n3"].insist(application, "n3/users.db", also=RESERVED))
        self.assertEqual([], self.files_aside())

    def test_members_of_the_previous_release_give_and_receive_later_reservations(self):
        self.launch_all(older=["n2", "n3"])
        self.expect_rows([])
        for holder, reader, launch in (("n1", "n2", lambda name: self.launch(name, database="")), ("n2", "n1", self.launch_older)):
            wait_until(lambda: not list(self.directory.glob("n?/dqlite-node/reserved*")), "the end of the reservations")
            self.programs[holder].kill()
            self.make(f"{holder}/{holder}.db", holder)
            launch(holder)
            self.programs[holder].outcome()

            wait_until((self.directory / reader / "dqlite-node/reserved").exists, "the reservation")
            self.assertEqual([holder], self.programs[reader].insist(application, f"{reader}/{holder}.db", also=RESERVED))
        self.assertEqual([], self.programs["n1"].insist(application, "n1/new.db"))
