"""Other people's images under --single, with the lines of docs/containers.md: static programs in small images, and entry points."""

import json
import os
import platform
import re

from engines import CLONE, DockerTest, attempt, build_image, shell, start_docker, until, until_success
from load import warnings_in
from manual import blocks
from static_program import WAL, Client

PAGE = "containers.md"
NAMES = ("db1", "db2", "db3")
DATABASE = "/var/lib/app/app.db"
SERVER = ["wiki", DATABASE, f"{WAL}; CREATE TABLE IF NOT EXISTS t(x)", "8000"]
LOCKED_DOWN = "--read-only --cap-drop ALL --security-opt no-new-privileges"
USER_CAPABILITIES = "--cap-add CHOWN --cap-add DAC_OVERRIDE --cap-add FOWNER --cap-add SETGID --cap-add SETUID"
MUSL = f"ld-musl-{platform.machine()}.so.1"


def setUpModule():
    start_docker()
    shell(blocks(PAGE, "Add dqlite to an image")[0])
    shell("""gcc -O1 -s -static tests/process/support/c/sql_server.c -l:libsqlite3.a -lm -o context/static
        gcc -O1 -s tests/process/support/c/sql_server.c -lsqlite3 -o context/dynamic
        docker import /run/work/bullseye.tar bullseye; docker import /run/work/trixie.tar trixie""")


class SingleTest(DockerTest):
    def build(self, original, entry_point=(), options=(), more=""):
        """Makes the image `wiki` from the Dockerfile of the original image, with the manual's lines."""
        build_image("registry.example/wiki:1", f"{original}\nENTRYPOINT {json.dumps(entry_point)}\nCMD {json.dumps(SERVER)}")
        lines = blocks(PAGE, "In one container at a time", "dockerfile")[0].replace('["wiki"]', json.dumps(SERVER))
        build_image("wiki", lines.replace('"--", "/docker-entrypoint.sh"', json.dumps([*options, "--", *entry_point])[1:-1]) + more)

    def settings(self, name):
        return f"""--network nodes -v {name}:/var/lib/app -e DQLITE_DATABASE={DATABASE} -e DQLITE_LOG=stderr -e DQLITE_TLS={self.key} \\
            -e DQLITE_LISTEN=:9001 -e DQLITE_ADVERTISE={name} -e DQLITE_JOIN={",".join(NAMES)}"""

    def start_cluster(self, options=""):
        """In the options, $name is the container's name."""
        shell("docker network create nodes")
        self.key = shell("docker run --rm --entrypoint dqlite-ctl wiki key -").strip()
        for name in NAMES:
            shell(f"name={name}; docker run -d --name {name} --stop-timeout 45 {self.settings(name)} {options} wiki")
        self.wait_for_failover()

    def logs(self, name):
        return shell(f"docker logs {name} 2>&1")

    def wait_for_failover(self):
        def is_ready():
            for name in shell("docker ps -af status=exited --format '{{.Names}}'").split():
                self.fail(f"{name} has exited:\n{self.logs(name)}")
            status = attempt("docker exec db1 dqlite-ctl status")
            return status.returncode == 0 and "failover: yes" in status.stdout and status.stdout.count("current") >= len(NAMES)
        until(is_ready, "a possible failover")

    def active(self):
        return json.loads(shell("docker exec db1 dqlite-ctl status --json"))["single"][0]["address"].split(":")[0]

    def ask(self, sql):
        address = shell("docker inspect -f '{{.NetworkSettings.Networks.nodes.IPAddress}}' db2").strip()
        with Client(address, 8080) as client:
            return client.ask(sql)

    def move(self):
        """Moves the program, and returns the container that runs it then."""
        successor = min(set(NAMES) - {self.active()})
        shell(f"docker exec db1 dqlite-ctl switchover {successor}:9001")
        self.wait_for_failover()
        return successor

    def process_file(self, container, name):
        """Returns a file in /proc of the container's program."""
        return shell(f"cat /proc/$(docker top {container} -o pid,comm | awk '/wiki/ {{ print $1 }}')/{name}")

    def check_moves(self):
        """A row and a file follow the program, which can change both there. Returns the active container."""
        warnings_of_start = self.warnings()  # as of a machine with data, which has waited for the others
        write = "INSERT INTO t VALUES(1); SELECT append_file('/var/lib/app/upload', 'x'); SELECT count(*) FROM t"
        self.assertEqual(["1"], self.ask(write))
        active = self.move()
        self.assertEqual(["2"], self.ask(write))
        self.assertEqual("xx", shell(f"docker cp {active}:/var/lib/app/upload - | tar -xO"))

        self.assertEqual([active], self.containers_with_program())
        self.assertNotIn("dqlite-glibc", self.process_file(active, "environ") + self.process_file(active, "maps"))
        self.assertEqual(warnings_of_start, self.warnings())
        return active

    def check_tool(self, prefix):
        """Adds a row. `prefix` runs a command in the active container, or on its volumes."""
        count, = self.ask("SELECT count(*) + 1 FROM t")
        self.assertEqual("ok\n", shell(f"{prefix} dqlite-ctl run -- wiki {DATABASE} 'INSERT INTO t VALUES(1)'"))
        self.assertEqual([count], self.ask("SELECT count(*) FROM t"))

    def warnings(self):
        return [line for name in NAMES for line in warnings_in(self.logs(name))]

    def containers_with_program(self):
        return [name for name in NAMES if "wiki" in shell(f"docker top {name} -o pid,comm")]


class StaticTest(SingleTest):
    def check_static(self, options):
        self.start_cluster(f"-v $name-node:/var/lib/dqlite -e DQLITE_NODE_DIRECTORY=/var/lib/dqlite {options}")
        active = self.check_moves()
        self.check_tool(f"docker exec {active}")
        shell(f"docker exec {active} dqlite-ctl backup - >../backup.db")
        self.assertEqual("ok\t3\n", shell("context/static ../backup.db 'SELECT count(*) FROM t'"))

    def test_scratch(self):
        self.build("FROM scratch\nCOPY static /bin/wiki")
        self.check_static(LOCKED_DOWN)

    def test_the_manuals_three_containers(self):
        self.build("FROM scratch\nCOPY static /bin/wiki")
        start, = blocks(PAGE, "Start three containers")
        options, = blocks(PAGE, "A static program", "text")
        self.addCleanup(shell, "rm -f key.env")
        shell(start.replace(" wiki\n", f" {options.strip()} wiki\n"))
        self.wait_for_failover()
        self.check_tool(f"docker exec {self.check_moves()}")
        with Client("127.0.0.1", 8082) as client:
            self.assertEqual(["3"], client.ask("SELECT count(*) FROM t"))

    def test_distroless_with_a_numeric_user(self):
        shell("""mkdir -p context/distroless/{etc,tmp} && cd context/distroless
            echo nonroot:x:65532:65532::/home/nonroot:/sbin/nologin >etc/passwd; echo nonroot:x:65532: >etc/group
            printf 'passwd: compat\\ngroup: compat\\nhosts: files dns\\n' >etc/nsswitch.conf""")
        self.build("""FROM scratch
            COPY distroless /
            COPY static /bin/wiki
            COPY --chown=65532:65532 distroless/tmp /var/lib/app
            USER 65532:65532""", more=blocks(PAGE, "A static program", "dockerfile")[0])
        self.check_static(LOCKED_DOWN)
        self.assertRegex(shell("docker exec db1 dqlite-ctl files list"), "nonroot.*upload")

    def test_old_glibc_with_a_script(self):
        self.build("FROM bullseye\nCOPY static /bin/wiki", ["dash", "-c", 'exec "$@"', "dash"], ["--paged"])
        self.check_static(LOCKED_DOWN)

    def build_alpine(self, options):
        """Like libc6-compat, it has musl under the names of glibc. Its SQLite, which is also preloaded, ends any process with glibc."""
        shell(f"""mkdir -p context/alpine/{{bin,lib,lib64,usr/lib}} && cd context/alpine
            cp /lib/{MUSL} lib
            for name in $(ldd ../dynamic | grep -o '/.*/ld-[^ ]*') /lib/lib{{c.so.6,m.so.6,pthread.so.0,dl.so.2}}; do ln -sf /lib/{MUSL} .$name; done
            echo '#include <unistd.h>
                __attribute__((constructor)) void end(void) {{ if (confstr(_CS_GNU_LIBC_VERSION, 0, 0)) _exit(9); }}' |
                gcc -shared -nostdlib -xc - -o usr/lib/libsqlite3.so.0
            musl-gcc ../../tests/integration/containers/become_user.c -o bin/become_user""")
        self.build("FROM scratch\nCOPY alpine /\nCOPY static /bin/wiki\nENV LD_PRELOAD=/usr/lib/libsqlite3.so.0", ["become_user"], options)

    def test_alpine_with_an_entry_point_that_changes_its_user(self):
        self.build_alpine(["--paged"])
        self.check_static(f"{LOCKED_DOWN} {USER_CAPABILITIES}")
        self.assertRegex(self.process_file(self.active(), "status"), r"Uid:\s+1000")
        self.assertEqual(["LD_PRELOAD=/usr/lib/libsqlite3.so.0"], re.findall(r"\w*LD_[^\0]*", self.process_file(self.active(), "environ")))

    def test_a_program_for_musl_is_told_of_the_other_build(self):
        self.build_alpine([])
        run = f"docker run --rm -v db1:/var/lib/app -e DQLITE_DATABASE={DATABASE} -e DQLITE_NODE_DIRECTORY=/var/lib/app"
        self.assertRegex(attempt(f"{run} wiki wiki").stderr, "warning: .* built for musl.*packaging/musl/Dockerfile.*--paged")
        self.assertRegex(attempt(f"{run} --entrypoint dqlite-run wiki --serve -- become_user").stderr, "packaging/musl/Dockerfile.*not started")


class ProcedureTest(SingleTest):
    """The procedures of the manual for containers that are stopped."""

    def start_as_in_the_manual(self, options):
        start, = blocks(PAGE, "Start three containers")
        self.addCleanup(shell, "rm -f key.env backup.db")
        shell(start.replace(" wiki\n", f" {options.strip()} wiki\n"))
        self.wait_for_failover()

    def start_static(self):
        self.start_as_in_the_manual(blocks(PAGE, "A static program", "text")[0])

    def build_with_setting(self, program, options):
        entry_point = ["sh", "-c", 'grep -s color=bleu /var/lib/app/settings.ini && exit 1; exec "$@"', "sh"]
        self.build(f"FROM debian:12-slim\nRUN apt-get update && apt-get install -y libsqlite3-0\nCOPY {program} /usr/bin/wiki", entry_point, options)

    def check_bad_setting(self, procedure):
        self.ask("SELECT append_file('/var/lib/app/settings.ini', 'color=bleu'); INSERT INTO t VALUES(1)")
        self.ask("SELECT append_file('/var/lib/app/upload', 'x')")
        shell(f"docker stop {self.active()}")

        def has_crashed_everywhere():
            attempt(f"docker start {' '.join(NAMES)}")
            return all("color=bleu" in self.logs(name) for name in NAMES)
        until(has_crashed_everywhere, "a crash in every container")

        shell(procedure)
        self.assertEqual(["1"], self.ask("SELECT count(*) FROM t"))
        for path, content in ("settings.ini", "color=blue"), ("upload", "x"):
            for name in NAMES:
                until(lambda: attempt(f"docker cp {name}:/var/lib/app/{path} - | tar -xO").stdout == content, f"{path} in {name}")

    def test_a_bad_setting_of_a_static_program_without_a_restart_policy(self):
        self.build_with_setting("static", ["--paged"])
        self.start_static()
        self.check_bad_setting(blocks(PAGE, "Correct a bad setting")[0])

    def test_a_bad_setting_of_a_dynamic_program_with_a_restart_policy(self):
        self.build_with_setting("dynamic", [])
        self.start_as_in_the_manual("--restart unless-stopped")
        self.check_bad_setting(blocks(PAGE, "Correct a bad setting")[0].replace("-e DQLITE_NODE_DIRECTORY=/var/lib/dqlite", ""))

    def check_tool_while_stopped(self, procedure):
        self.ask("INSERT INTO t VALUES(1)")
        shell(procedure.replace("TOOL", f"wiki {DATABASE} 'INSERT INTO t VALUES(2)'"))
        shell("docker exec db1 dqlite-ctl wait --service")
        self.assertEqual(["3"], self.ask("SELECT sum(x) FROM t"))

    def test_a_tool_while_a_static_program_is_stopped(self):
        self.build("FROM scratch\nCOPY static /bin/wiki")
        self.start_static()
        self.check_tool_while_stopped(blocks(PAGE, "Run a tool while the program is stopped")[0])

    def test_a_tool_while_a_dynamic_program_is_stopped(self):
        self.build("FROM trixie\nCOPY dynamic /bin/wiki")
        self.start_as_in_the_manual("")
        self.check_tool_while_stopped(blocks(PAGE, "Run a tool while the program is stopped")[0].replace("-e DQLITE_NODE_DIRECTORY=/var/lib/dqlite", ""))

    def test_backup_and_restore_of_a_static_program(self):
        self.build("FROM scratch\nCOPY static /bin/wiki")
        self.start_static()
        back_up, restore = blocks(PAGE, "Back up and restore")
        self.ask("INSERT INTO t VALUES(1)")
        shell(back_up)
        self.ask("DELETE FROM t; SELECT append_file('/var/lib/app/upload', 'x')")

        if self.active() != "db1":
            shell("docker exec db1 dqlite-ctl switchover db1:9001")
        shell(restore)
        until(lambda: "stored the chosen files" in self.logs("db1"), "the restore")
        shell("docker exec db1 dqlite-ctl wait --service")
        self.assertEqual(["1"], self.ask("SELECT count(*) FROM t"))
        self.assertEqual("x", shell("docker cp db1:/var/lib/app/upload - | tar -xO"))


class DynamicTest(SingleTest):
    def test_a_newer_image_keeps_its_own_glibc_and_sqlite(self):
        """Its SQLite needs a newer glibc than the commands bring, so they could not start with that one."""
        self.build("FROM trixie\nCOPY dynamic /bin/wiki\nENV LD_PRELOAD=libsqlite3.so.0")
        self.start_cluster(LOCKED_DOWN)
        self.check_tool(f"docker exec {self.check_moves()}")
        version, = self.ask("SELECT sqlite_version()")
        self.assertRegex(version, r"^3\.46\.")
        self.assertIn(version, shell("docker exec db1 dqlite-ctl sql 'SELECT sqlite_version()'"))

    def test_an_older_image_keeps_its_own_glibc(self):
        shell("""gcc -O1 -DDQLITE_PROGRAM tests/process/support/c/sql_server.c packaging/static/old_glibc.c -l:libsqlite3.a -lm \\
            -Wl,--no-as-needed -l:libpthread.so.0 -l:libdl.so.2 -o context/old""")
        self.build("FROM bullseye\nCOPY old /bin/wiki")
        self.start_cluster(LOCKED_DOWN)
        self.assertRegex(self.process_file(self.check_moves(), "maps"), r"(?s)(?=.*/libc-2\.31\.so).*/dqlite\.so")

    def test_files_without_a_volume_cause_a_warning(self):
        self.build("FROM trixie\nCOPY dynamic /bin/wiki\nWORKDIR /var/lib/app")
        for volume, expected in ("", ["/var/lib/app"]), ("-v db1:/var/lib/app", []):
            done = attempt(f"docker run --rm {volume} -e DQLITE_DATABASE={DATABASE} wiki wiki {DATABASE} 'SELECT 1'")
            self.assertEqual(("ok\t1\n", expected), (done.stdout, re.findall(r"warning: (\S+) of --files is not on a volume", done.stderr)))

    def test_an_entry_point_that_expects_an_empty_volume_and_a_health_check(self):
        entry_point = ["sh", "-ec", '[ -n "$(ls -A /var/lib/app)" ] || echo installed >/var/lib/app/settings; cat /var/lib/app/settings; exec "$@"', "sh"]
        self.build("""FROM debian:12-slim
            RUN apt-get update && apt-get install -y libsqlite3-0
            COPY dynamic /usr/bin/wiki
            HEALTHCHECK --interval=1s CMD ["bash", "-c", "</dev/tcp/127.0.0.1/8000"]""", entry_point, ["--health-check", "8000"],
                   blocks(PAGE, "The image's health check", "dockerfile")[0])
        shell(blocks(PAGE, "An entry point that expects an empty volume")[0].replace("--rm", "--rm -d --name first"))
        until_success("docker ps -qf health=healthy | grep .")
        shell("docker stop first")
        until_success("! docker inspect first")

        self.start_cluster()
        self.assertIn("installed\n", self.logs(self.check_moves()))
        until(lambda: len(shell("docker ps -qf health=healthy").split()) == len(NAMES), "all containers to be healthy")


class EntryPointTest(SingleTest):
    """The entry point changes its user's ID, gives that user only the directory, and drops root. A settings file is mounted into --files."""

    def setUp(self):
        super().setUp()
        entry_point = ["sh", "-ec", 'usermod -u "$PUID" app; chown app /var/lib/app; cat /var/lib/app/config.yml; exec gosu app "$@"', "sh"]
        self.build("""FROM debian:12-slim
            RUN apt-get update && apt-get install -y gosu libsqlite3-0 && useradd -u 911 app
            COPY dynamic /usr/bin/wiki""", entry_point)

        self.config = CLONE / "context" / "config.yml"
        self.config.write_text("color: red\n")
        self.options = f"--cap-drop ALL {USER_CAPABILITIES} -e PUID=1234 -v {self.config}:/var/lib/app/config.yml:ro"
        self.start_cluster(self.options)

    def upload_of(self, name):
        return shell(f"docker volume inspect -f '{{{{.Mountpoint}}}}' {name}").strip() + "/upload"

    def test_owners_attributes_and_a_mounted_file(self):
        os.setxattr(self.upload_of(self.check_moves()), "user.tag", b"kept")
        self.ask("INSERT INTO t VALUES(1)")
        upload = self.upload_of(self.move())
        self.assertEqual((1234, b"kept"), (os.stat(upload).st_uid, os.getxattr(upload, "user.tag")))

        shell(f"docker stop {' '.join(NAMES)}")
        self.config.write_text("color: blue\n")
        shell(f"docker start {' '.join(NAMES)}")
        self.wait_for_failover()
        self.assertEqual(["3"], self.ask("SELECT count(*) FROM t"))
        self.assertIn("color: blue", self.logs(self.active()))

    def test_tools(self):
        active = self.active()
        waiting = min(set(NAMES) - {active})
        self.check_tool(f"docker exec {active}")
        self.assertEqual("1234\n", shell(f"docker exec {active} dqlite-ctl run -- id -u"))
        self.assertEqual(7, attempt(f"docker exec {active} dqlite-ctl run -- sh -c 'exit 7'").returncode)
        self.assertIn(f"{active}:9001", attempt(f"docker exec {waiting} dqlite-ctl run -- true").stderr)

        # As `docker compose run` does.
        refused = attempt(f"docker run --rm -i {self.settings(waiting)} {self.options} wiki touch /var/lib/app/later")
        self.assertEqual(2, refused.returncode, refused.stderr)
        self.assertRegex(refused.stderr, "dqlite-ctl run .*touch /var/lib/app/later")
        self.check_tool(f"docker run --rm -i {self.settings(active)} {self.options} wiki")
