"""Records the files that `dqlite-ctl setup` of the newest release writes under a real systemd, in setup-COMMIT/.

    tests/released/build COMMIT
    tests/integration/setup/run tests/released/setup_write.py -k RecordSetup

Each case gets a folder with the units of the service, the node's unit, the drop-ins, the key and the token. `joined/` has the node's unit
of a second machine, which was set up with the token. The key protects nothing but these two temporary machines.
"""

import shutil
import sys

from states import HERE, knows_off

sys.path.insert(0, str(HERE.parent / "integration" / "setup"))
import app_service  # noqa: E402
from app_service import DATABASE, PAIR, UNIT  # noqa: E402
from cluster import REPOSITORY  # noqa: E402
from static_program import WAL, static_server  # noqa: E402

COMMIT = (HERE / "commits.txt").read_text().split()[-1]
BINARIES = REPOSITORY / "build" / "released" / COMMIT
# The programs have absolute paths, so that the units can be compared with their drop-ins without systemd.
COMMANDS = ("ExecStart=", f"ExecStart=/usr/local/bin/app {DATABASE}", f"ExecStartPre=/usr/local/bin/app {DATABASE} once",
            "ExecReload=/bin/kill -CONT $MAINPID", "ExecStopPost=/bin/true")
SERVER = ("ExecStart=", f'ExecStart=/usr/local/bin/server {DATABASE} "{WAL}; CREATE TABLE IF NOT EXISTS t(x)" 8000')
WORKER = f"[Service]\nUser=www-data\nExecStart=/usr/local/bin/app {DATABASE} worker\n"
FILES = "--single --files /var/lib/app"


def off(option):
    return f" {option} off" if knows_off(BINARIES / "dqlite.so") else ""


class RecordSetup(app_service.AppTest):
    def record(self, case, options, settings, has_worker=False):
        first, second = self.boot(2)
        for machine in self.machines:
            for file in BINARIES.iterdir():
                installed, = machine.root.glob(f"usr/[bl]i[nb]/**/{file.name}")
                shutil.copy(file, installed)
            shutil.copy(static_server(), machine.root / "usr/local/bin/server")
            if has_worker:
                machine.write(UNIT.replace("app", "worker"), WORKER)
            self.install(machine, *settings, start=False)
            machine.run("systemctl enable --now app")
            machine.wait_for(f"sqlite3 -readonly {DATABASE} .tables | grep .")

        arguments = PAIR.replace("app", "app worker", 1) if has_worker else PAIR
        token = first.run(f"dqlite-ctl setup {arguments} {options} --yes")
        second.run("dqlite-ctl setup --token --yes", token)

        folder = HERE / f"setup-{COMMIT}" / case
        (folder / "joined").mkdir(parents=True)
        (folder / "token").write_text(token + "\n")
        shutil.copyfile(first.root / "etc/dqlite/app.key", folder / "app.key")
        shutil.copyfile(second.root / "etc/systemd/system/dqlite-app.service", folder / "joined/dqlite-app.service")
        units = first.root / "etc/systemd/system"
        for pattern in ("app.service", "worker.service", "dqlite-app.service", "*.service.d/zz-dqlite.conf"):
            for path in units.glob(pattern):
                copy = folder / path.relative_to(units)
                copy.parent.mkdir(exist_ok=True)
                shutil.copyfile(path, copy)

    def test_plain(self):
        self.record("plain", "--http :8008", COMMANDS, has_worker=True)

    def test_single(self):
        self.record("single", "--single" + off("--files"), COMMANDS)

    def test_files(self):
        self.record("files", FILES + off("--forward"), COMMANDS)

    def test_static(self):
        self.record("static", f"{FILES} --forward 8080:8000 --health-check 8000", SERVER)
