"""containerd and Docker in the sandbox, and a shell in a fresh clone."""

import functools
import os
import pathlib
import shutil
import subprocess
import sys
import time
import unittest

from cluster import REPOSITORY

WORK = REPOSITORY / "build" / "containers"
STATE = WORK / "state"  # emptied for each run
CLONE = STATE / "clone"
LOGS = WORK / "logs"
TIMEOUT_S = 600
BUILD_TIMEOUT_S = 3600
BRIDGE = "172.17.0.1"  # where a build reaches the sandbox
# Takes the place of `micromamba create ... --prefix PREFIX PACKAGE`, with the archives of get_toolchain in downloads.sh.
MICROMAMBA = f"""#!/bin/bash -e
prefix=${{*: -2:1}}
/usr/lib/apt/apt-helper download-file "http://{BRIDGE}/${{prefix##*/}}.tar" /tmp/environment.tar
mkdir -p "$prefix"
tar -C "$prefix" -xf /tmp/environment.tar
rm /tmp/environment.tar
"""


def attempt(commands, stdin=""):
    timeout = BUILD_TIMEOUT_S if "build" in commands else TIMEOUT_S
    return subprocess.run(["bash", "-e", "-o", "pipefail", "-c", commands], cwd=CLONE, input=stdin, capture_output=True, text=True, timeout=timeout)


def shell(commands, stdin=""):
    done = attempt(commands, stdin)
    assert done.returncode == 0, f"{commands}\n{done.stdout[-4000:]}{done.stderr[-4000:]}"
    return done.stdout


def until(condition, what):
    """Returns the first true value of `condition`. It polls slowly, because most conditions start a large program."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}; see {LOGS}"
        time.sleep(1)
    return value


def until_success(commands):
    until(lambda: attempt(commands).returncode == 0, commands)


def start(program, options=""):
    """Starts a server, which ends with the sandbox."""
    with open(LOGS / f"{os.path.basename(program)}.log", "w") as log:
        subprocess.Popen([program, *options.split()], cwd=STATE, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def build_image(name, dockerfile):
    """Builds with the directory `context` of the clone."""
    shell(f"docker build -t {name} -f - context", dockerfile)


@functools.cache
def start_docker():
    assert not subprocess.check_output(["ip", "route"]), "these tests need the sandbox; start them with the script `run`"
    for directory in STATE, LOGS:
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir()
    subprocess.run(["git", "config", "--global", "safe.directory", "*"], check=True)  # the home directory is the sandbox's
    subprocess.run(["git", "clone", "-q", REPOSITORY, CLONE], check=True)
    shell("echo /context/ >>.git/info/exclude")
    shell("mkdir -p context ~/.docker/cli-plugins; ln -s $(command -v docker-buildx docker-compose) ~/.docker/cli-plugins")

    shutil.copytree(pathlib.Path(__file__).with_name("settings"), STATE, dirs_exist_ok=True)
    os.symlink(WORK, "/run/work")
    start("containerd", f"--config containerd.toml --root {STATE}/containerd")
    until_success("ctr version")
    start("dockerd", f"--config-file daemon.json --data-root {WORK}/docker --bip {BRIDGE}/16")
    until_success("docker version")
    remove_containers()

    start(sys.executable, f"-m http.server --bind {BRIDGE} --directory ../packages/archives 80")
    shell("docker image inspect debootstrap || docker import /run/work/debian.tar debootstrap")
    build_image("debian:12-slim", f"""FROM debootstrap
        RUN rm /etc/apt/apt.conf.d/90here && echo 'deb [trusted=yes] http://{BRIDGE}/ ./' >/etc/apt/sources.list""")
    (CLONE / "context" / "micromamba").write_text(MICROMAMBA)
    build_image("docker.io/mambaorg/micromamba:2", "FROM scratch\nCOPY --chmod=755 micromamba /bin/")


def remove_containers():
    shell("docker ps -aq | xargs -r docker rm -f; docker volume prune -af; docker network prune -f")


class DockerTest(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.addCleanup(remove_containers)
        self.addCleanup(shell, "docker ps -aq | xargs -rn1 docker logs >>/run/work/logs/containers.log 2>&1")
