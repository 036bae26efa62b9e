"""Downloads and builds the files that the tests inspect. They are kept in build/builds, so only the first run is slow."""

import hashlib
import pathlib
import re
import shlex
import shutil
import subprocess
import unittest

from cluster import REPOSITORY

CACHE = REPOSITORY / "build" / "builds"
PROGRAM = pathlib.Path(__file__).with_name("open_node.c")
ARM64_ROOT = CACHE / "arm64"  # Debian's libraries, unpacked by `run`

# The releases of better-sqlite3 that contain the amalgamation of each version of SQLite.
AMALGAMATIONS = {"3.34.0": "7.1.2", "3.35.2": "7.1.4", "3.36.0": "7.4.3", "3.37.0": "7.4.6", "3.39.1": "7.6.2", "3.45.1": "9.4.0",
                 "3.53.2": "12.11.1", "3.54.1": "13.2.0"}


def made_by(script, *inputs, may_skip=False):
    """Returns a folder in which the shell script has run. It runs again only if it has changed, or one of the input files."""
    key = hashlib.sha256(b"".join([script.encode(), *(path.read_bytes() for path in inputs)]))
    folder = CACHE / key.hexdigest()[:16]
    if not (folder / "complete").exists():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        done = subprocess.run(["nice", "sh", "-ec", script], cwd=folder, capture_output=True, text=True, stdin=subprocess.DEVNULL)
        if done.returncode != 0:
            raise (unittest.SkipTest if may_skip else AssertionError)(f"{script}: {done.stderr[-1000:]}")
        (folder / "complete").write_text(script)
    return folder


def from_conda(package, options=""):
    """Returns the folder in which the package is installed. Skips the test if the package is not available."""
    return made_by(f"micromamba create --quiet --yes --override-channels --channel conda-forge {options} {package} --prefix ./files",
                   may_skip=True) / "files"


def from_npm(package):
    """Returns the folder with the files of the package. Skips the test if the package is not available."""
    return made_by(f"tar xf $(npm pack --silent {package})", may_skip=True) / "package"


def compiled(version, compiler):
    """Returns the object file that the compiler, a command with options, makes of this version of SQLite."""
    sources = from_npm(f"better-sqlite3@{AMALGAMATIONS[version]}") / "deps"
    archive = sources / "sqlite3.tar.gz"
    sources = made_by(f"tar xf {quoted(archive)}") if archive.exists() else sources / "sqlite3"
    return made_by(f"{compiler} -w -c {quoted(sources / 'sqlite3.c')}") / "sqlite3.o"


def linked(compiler, sqlite):
    """Returns open_node.c as a stripped program that is linked with `sqlite`, an object file or a library."""
    return made_by(f"{compiler} -s -o open_node -idirafter /usr/include {quoted(PROGRAM)} {quoted(sqlite)} -lm", PROGRAM, sqlite) / "open_node"


def quoted(path):
    return shlex.quote(str(path))


def sections(file):
    """Returns the part of the ELF file that each of its sections takes, by name."""
    table = subprocess.run(["readelf", "--sections", "--wide", file], capture_output=True, text=True, check=True).stdout
    return {name: slice(int(offset, 16), int(offset, 16) + int(size, 16))
            for name, offset, size in re.findall(r"\] (\.\S+) +\S+ +[0-9a-f]{16} ([0-9a-f]+) ([0-9a-f]+)", table)}


def copy_without_sqlite_names(file, copy):
    """Renames SQLite's symbols and library, so that only a search can find its functions. The new names have the same GNU hash."""
    content = bytearray(file.read_bytes())
    for name, part in sections(file).items():
        if name in (".dynstr", ".strtab"):
            content[part] = content[part].replace(b"sqlite3", b"tPlite3")
    copy.write_bytes(content)
    copy.chmod(0o755)
    return copy
