"""The settings in which a script runs once more, unchanged: its nodes are used by guests, or are followers."""

from cluster import Cluster, ShellError

# Scripts beside those of one_node that run in guests, for the functions that need several members.
ALSO_IN_A_GUEST = {"three_nodes/follower_writes", "three_nodes/from_anywhere", "three_nodes/members"}
# Scripts of one_node that do not run on a follower, and why.
NOT_ON_A_FOLLOWER = {
    "adopt": "it is about the first file of a new node; tests/process/storage/adoption_test.py has followers",
    "exec": "it is about a new node without network; three_nodes/from_anywhere has followers",
    "functions": "it expects to be the leader and the only member",
    "members": "it is about the only member of a cluster",
    "refusals": "it is about opens, with a listen= of its own",
    "stock_writer": "only a node without others may take what plain SQLite wrote",
    "uri": "it is about opens, and founds its cluster before the first `node`",
}


class GuestCluster(Cluster):
    """Each node runs in a shell that the script does not see. That host exits with the script's shell, in the same way."""

    def open(self, name: str, parameters: str = "") -> list[str]:
        (self.root / name).mkdir(exist_ok=True)
        self.start_shell(f"{name}_host")
        self.run(f"{name}_host", f".open 'file:{name}/app.db?vfs=dqlite&{parameters}'")
        said = super().open(name, parameters)
        if not said and self.run(name, "SELECT value FROM dqlite_status WHERE name = 'process';") != ["guest"]:
            raise ShellError(f"{name} is no guest")
        return said

    def quit(self, name: str, timeout: float = 10.0) -> list[str]:
        said = super().quit(name, timeout)
        return said + super().quit(f"{name}_host", timeout) if f"{name}_host" in self.shells else said

    def kill(self, name: str) -> None:
        super().kill(name)
        if f"{name}_host" in self.shells:
            super().kill(f"{name}_host")


class FollowerCluster(Cluster):
    """Each node joins an empty cluster, whose leader the script does not see. The node has no vote, so it never leads."""

    def open(self, name: str, parameters: str = "") -> list[str]:
        leader = f"{name}_leader"
        if leader not in self.shells:
            said = super().open(leader, f"listen={self.address(leader)}&voters=1&timeout=60s")
            if said + self.run(leader, "SELECT dqlite_found();") != [self.address(leader)]:
                raise ShellError(f"{leader} has not founded a cluster: {said}")
        network = f"listen={self.address(name)}&join={self.address(leader)}"
        said = super().open(name, parameters if network in parameters else f"{parameters}&{network}")
        self.wait_answer(name, "SELECT value FROM dqlite_status WHERE name IN ('state', 'is_caught_up') ORDER BY name;", ["1", "follower"])
        return said


def other_settings(script: str, text: str) -> dict[str, type[Cluster]]:
    """Returns the settings in which a script is repeated, by their labels."""
    folder, _, name = script.partition("/")
    settings: dict[str, type[Cluster]] = {}
    is_repeated = folder == "one_node" and "\nnode " in text
    if is_repeated or script in ALSO_IN_A_GUEST:
        settings["in_a_guest"] = GuestCluster
    if is_repeated and name not in NOT_ON_A_FOLLOWER:
        settings["on_a_follower"] = FollowerCluster
    return settings
