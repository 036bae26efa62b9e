"""The Compose file and the images of docs/containers.md."""

import json
import platform
import re
import unittest

from engines import CLONE, STATE, DockerTest, attempt, build_image, shell, start_docker, until, until_success
from load import Load, warnings_in
from manual import blocks, section
from processes import IS_LONG
from s3_servers import ID, PROGRAMS, SECRET, MockServer, RealServer, make_certificate

PAGE = "containers.md"
COMPOSE = "docker compose -f examples/deploy/compose.yml"
NUMBERS = (1, 2, 3)
# Like that of many official images.
ENTRY_POINT = """#!/bin/sh
if [ "$(id -u)" = 0 ]; then
  chown -R www-data /data
  exec gosu www-data "$0" "$@"
fi
echo 'CREATE TABLE IF NOT EXISTS start(name); INSERT INTO start VALUES(1)' | program /data/app.db
exec "$@"
"""
# Adds a file and a row, and shows all of them. It writes another file when it is stopped, which no COMMIT follows.
UPLOADER = """#!/bin/sh -e
trap 'echo stopped >"uploads/$1.last"; exit 0' TERM
mkdir -p uploads
echo uploaded >"uploads/$1"
echo "CREATE TABLE IF NOT EXISTS upload(name); INSERT INTO upload VALUES('$1'); SELECT name FROM upload" | program app.db
grep '' -H uploads/*
echo ready
sleep infinity &
wait
"""


def setUpModule():
    start_docker()


class ComposeTest(DockerTest):
    def setUp(self):
        super().setUp()
        self.start, self.kill = blocks(PAGE, "Try it with Docker")
        shell(self.start)
        self.expect_note("1 hello")

    def expect_note(self, text):
        for number in NUMBERS:
            until_success(f"curl http://localhost:800{number}/ | grep '{text}'")

    def test_readme(self):
        self.assertIn("db2:9001", shell("curl -f http://localhost:8011/"))
        self.assertEqual("value\non\n", shell("docker exec notes-db1-1 dqlite-ctl sql \"SELECT value FROM dqlite_status WHERE name = 'encryption'\""))
        self.assertEqual("www-data\n", shell("docker exec notes-db1-1 whoami"))

        shell("docker exec notes-db1-1 dqlite-ctl transfer db1:9001")
        until_success("curl -f http://localhost:8011/leader")
        with Load("the leader is killed", "localhost:8003") as load:
            shell(self.kill)
            self.expect_note("again")
        self.assertEqual([], load.failures())

        shell(f"{COMPOSE} down; {self.start.splitlines()[0]}")
        for number in NUMBERS:
            load.check_stored(shell(f"curl -f http://localhost:800{number}/").split()[1::2])

        shell(re.search("`(docker compose .*?)`", section(PAGE, "Try it with Docker"))[1])
        self.assertEqual("", shell("docker ps -aq; docker volume ls -q; git status --porcelain ':!context'"))

    def test_start_and_restarts_cause_no_warning(self):
        for number in NUMBERS:
            shell(f"docker restart notes-db{number}-1; docker exec notes-db{number}-1 dqlite-ctl wait")
        log = shell(f"{COMPOSE} logs")
        self.assertEqual(6, log.count('"node started"'))
        self.assertEqual([], warnings_in(log))

    def test_other_commands_are_replicated(self):
        for note, prefix in ("run", f"{COMPOSE} run --rm db1"), ("exec", "docker exec notes-db2-1 dqlite-ctl run --"):
            shell(f"""{prefix} python3 -c 'import app; app.answer("POST", "/", "{note}")'""")
            self.expect_note(note)


class ImageTest(DockerTest):
    @classmethod
    def setUpClass(cls):
        shell(blocks(PAGE, "Add dqlite to an image")[0])
        shell("gcc tests/musl/program.c -l:libsqlite3.a -lm -s -o context/program")
        build_image("own", f"""FROM debian:12-slim
            RUN ! ldconfig -p | grep sqlite
            COPY program /usr/bin/
            CMD ["program", "/data/app.db"]
            {blocks(PAGE, "In all containers at once", "dockerfile")[0]}""")

    def start_cluster(self, image, options=""):
        shell("docker network create nodes")
        for number in NUMBERS:
            shell(f"""docker run -di --name n{number} --network nodes -v n{number}:/data -e DQLITE_DATABASE=/data/app.db -e DQLITE_LOG=stderr \\
                -e DQLITE_LISTEN=:9001 -e DQLITE_ADVERTISE=n{number} -e DQLITE_JOIN=n1,n2,n3 -e DQLITE_TLS=off {options} {image}""")
        for number in NUMBERS:
            shell(f"docker exec n{number} dqlite-ctl wait")

    def expect_count(self, container, table, count):
        command = f"docker exec {container} dqlite-ctl sql 'SELECT count(*) FROM {table}'"
        until(lambda: attempt(command).stdout.split()[-1:] == [str(count)], f"{count} rows in {table} on {container}")

    def check_replicates(self, image, options=""):
        """The image's program runs each line of its input as SQL."""
        self.start_cluster(image, options)
        shell("echo 'CREATE TABLE t AS SELECT 1' >/proc/$(docker top n1 -o pid,comm | awk '/program/ { print $1 }')/fd/0")
        self.expect_count("n2", "t", 1)

    def test_image_is_small_and_stripped(self):
        size = json.loads(shell("docker inspect sqlite-quorum"))[0]["Size"]
        print(f"\nthe image has {size / 1e6:.1f} MB")
        self.assertLess(size, 46e6)
        shell("docker cp $(docker create sqlite-quorum none):/usr/local ../image")
        self.assertNotIn(".symtab", shell("readelf -S ../image/{bin,lib}/dqlite-{run,ctl} ../image/libexec/*/dqlite-{run,ctl} ../image/lib/*.so"))
        self.assertRegex(shell("cd ../image/share/doc/sqlite-quorum; cat NOTICES LGPL-2.1 glibc-copyright"), r"Debian's package glibc 2\.36-")

    def test_image_without_sqlite(self):
        self.check_replicates("own")

    def test_read_only_root_with_only_the_right_to_change_owners(self):
        for number in NUMBERS:
            shell(f"docker run --rm -v n{number}:/data debian:12-slim install -d -o www-data -g root -m 775 /data")
        self.check_replicates("own", "--read-only --cap-drop ALL --cap-add CHOWN")
        shell("docker exec n2 dqlite-ctl backup - >../backup.db")
        self.assertEqual('[["1"]]\n', shell("context/program ../backup.db", "SELECT * FROM t\n"))

    def test_image_with_its_own_entry_point(self):
        (CLONE / "context" / "docker-entrypoint.sh").write_text(ENTRY_POINT)
        (CLONE / "context" / "wiki").write_text("#!/bin/sh\nexec program /data/app.db\n")
        build_image("registry.example/wiki:1", """FROM debian:12-slim
            RUN apt-get update && apt-get install -y gosu
            COPY --chmod=755 program wiki /usr/bin/
            COPY --chmod=755 docker-entrypoint.sh /
            ENTRYPOINT ["/docker-entrypoint.sh"]
            CMD ["wiki"]""")
        lines = blocks(PAGE, "In one container at a time", "dockerfile")[0]
        build_image("wiki", lines.replace("/var/lib/app", "/data").replace("8080:8000", "off"))  # this program has no port

        self.start_cluster("wiki")
        self.expect_count("n1", "start", 1)
        active = re.search(r"(n\d):9001", shell("docker exec n1 dqlite-ctl sql 'SELECT address FROM dqlite_single'"))[1]
        shell(f"docker restart {active}")
        for number in NUMBERS:
            self.expect_count(f"n{number}", "start", 2)
            self.assertEqual([], warnings_in(shell(f"docker logs n{number} 2>&1")))

    def start_bucket(self):
        """Returns the options of `docker run` for a bucket on the sandbox's loopback."""
        directory = STATE / "bucket"
        server = RealServer("minio", directory) if (PROGRAMS / "minio").exists() else MockServer(make_certificate(directory))
        self.addCleanup(server.end)
        if isinstance(server, RealServer):
            server.wait_until_ready()
        return f"""--network host -v {server.ca}:/ca.crt:ro -e AWS_CA_BUNDLE=/ca.crt -e AWS_ENDPOINT_URL={server.url} \\
            -e AWS_ACCESS_KEY_ID={ID} -e AWS_SECRET_ACCESS_KEY={SECRET} -e DQLITE_ARCHIVE_KEY={"5a" * 32}"""

    def test_a_new_container_gets_files_and_rows_from_the_bucket(self):
        command = blocks("archive.md", "One container with a bucket")[0].replace("-- PROGRAM", "--single --files . --forward off -- uploader")
        (CLONE / "context" / "uploader").write_text(UPLOADER)
        build_image("uploader", f"""FROM own
            COPY --chmod=755 uploader /usr/bin/
            RUN install -d -o www-data -g www-data /data
            WORKDIR /data
            USER www-data
            ENTRYPOINT {json.dumps(command.split())}""")
        bucket = self.start_bucket()

        def run_and_remove(name):
            """Returns the output of the program. With so long an interval, its changes are archived only by the stop."""
            shell(f"docker run -d --name {name} -v data:/data {bucket} -e DQLITE_ARCHIVE_EVERY=1h uploader {name}")
            until_success(f"docker logs {name} | grep -x ready || docker ps -qf name={name} -f status=exited | grep .")
            shell(f"docker stop -t 45 {name}")
            logs = attempt(f"docker logs {name}")
            self.assertEqual("0\n", shell(f"docker wait {name}"), logs.stderr)
            shell(f"docker rm {name}; docker volume rm data")
            return logs.stdout.split()

        self.assertEqual(['[["old"]]', "uploads/old:uploaded", "ready"], run_and_remove("old"))
        self.assertEqual(['[["old"],["new"]]', "uploads/new:uploaded", "uploads/old:uploaded", "uploads/old.last:stopped", "ready"], run_and_remove("new"))

    @unittest.skipUnless(IS_LONG, "only in a long run")
    def test_musl(self):
        """`run` has built the image. The program uses the image's SQLite, to save compiling another one."""
        self.assertIn("-t sqlite-quorum:musl -f packaging/musl/Dockerfile .", blocks(PAGE, "Alpine")[0])
        shell(f"""docker load -i /run/work/musl.tar
            mkdir -p context/musl/{{bin,lib}}
            docker cp $(docker create sqlite-quorum:musl none):/usr/local/lib/dqlite-sqlite.so context/musl/lib/libown.so
            cp /lib/ld-musl-{platform.machine()}.so.1 context/musl/lib
            musl-gcc -idirafter /usr/include tests/musl/program.c -L context/musl/lib -lown -o context/musl/bin/program""")
        build_image("own:musl", f"""FROM scratch
            COPY musl /
            CMD ["program", "/data/app.db"]
            {blocks(PAGE, "Alpine", "dockerfile")[0]}""")
        self.check_replicates("own:musl")
