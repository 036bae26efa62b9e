"""Builds the wheel and the source distribution of sqlite-quorum, as a backend of PEP 517 without any requirement.

The wheel holds dqlite.so, dqlite-run, dqlite-ctl, their bash completion and a module that loads the library. It fits every Python 3 on this kind of processor.
The portable wheel, for macOS and Windows, holds only the module, which opens plain files there.

    build_wheel.py BINARIES PROCESSOR FOLDER      packs a folder of binaries as a wheel for other machines
    build_wheel.py --portable FOLDER              packs the portable wheel
"""

import base64
import hashlib
import io
import pathlib
import platform
import re
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from typing import Dict, List, Optional

ROOT = pathlib.Path(__file__).resolve().parents[2]
MODULE = ROOT / "packaging" / "python" / "sqlite_quorum"
NAME = "sqlite_quorum"
OLDEST_GLIBC_MINOR = 31
# The tag `any` would let pip choose this wheel on a Linux that no other wheel fits.
PORTABLE_PLATFORMS = "macosx_10_9_universal2.win32.win_amd64.win_arm64"
SOURCE_PATHS = ("CMakeLists.txt", "LICENSE", "README.md", "pyproject.toml", "codec", "docs", "examples", "extension", "packaging", "raft", "vfs")


def version() -> str:
    found = re.search(r"project\(dqlite VERSION ([0-9.]+)", (ROOT / "CMakeLists.txt").read_text(encoding="utf-8"))
    if found is None:
        raise SystemExit("CMakeLists.txt does not say which version this is")
    return found[1]


def parameter_names() -> List[str]:
    """Returns the names of the URI parameters. They come from the source, because the portable wheel is built without a compiler."""
    names = re.findall(r'\.name = "(\w+)"', (ROOT / "codec" / "options" / "parameters.h").read_text(encoding="utf-8"))
    if not names:
        raise SystemExit("codec/options/parameters.h declares no parameter")
    return names


def module_files() -> Dict[str, bytes]:
    """Returns the content of each file of the Python module, including the generated one."""
    files = {file.name: file.read_bytes() for file in sorted(MODULE.iterdir()) if file.is_file()}
    files["_parameters.py"] = f"NAMES = {parameter_names()!r}\n".encode()
    return files


def platform_of(binaries: pathlib.Path, processor: str) -> str:
    """Returns the platform tag that names the C library which the binaries need."""
    if b"/ld-musl-" in subprocess.check_output(["readelf", "--segments", str(binaries / "dqlite-run")]):
        return f"musllinux_1_2_{processor}"
    versions = subprocess.check_output(["readelf", "--version-info", *map(str, binaries.iterdir())])
    minor = max(OLDEST_GLIBC_MINOR, *map(int, re.findall(rb"GLIBC_2\.([0-9]+)", versions)))
    return f"manylinux_2_{minor}_{processor}"


def metadata() -> Dict[str, str]:
    """The files of the dist-info folder, less WHEEL and RECORD."""
    return {
        "METADATA": f"Metadata-Version: 2.2\nName: sqlite-quorum\nVersion: {version()}\n"
                    "Summary: SQLite databases that are replicated to a majority of machines before COMMIT returns\n"
                    "License: Apache-2.0\nRequires-Python: >=3.6\n",
        "entry_points.txt": f"[console_scripts]\ndqlite-run = {NAME}:run\ndqlite-ctl = {NAME}:ctl\n",
    }


class Wheel:
    """A zip file that ends with a list of what is in it, each with its hash."""

    def __init__(self, path: pathlib.Path) -> None:
        self._zip = zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED)
        self._record: List[str] = []

    def add(self, name: str, content: bytes, mode: int = 0o644) -> None:
        entry = zipfile.ZipInfo(name, date_time=(2020, 1, 1, 0, 0, 0))  # the same sources give the same wheel
        entry.external_attr = (0o100000 | mode) << 16
        entry.compress_type = zipfile.ZIP_DEFLATED
        self._zip.writestr(entry, content)
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        self._record.append(f"{name},sha256={digest},{len(content)}\n")

    def close(self, info: str) -> None:
        self.add(f"{info}/RECORD", ("".join(self._record) + f"{info}/RECORD,,\n").encode())
        self._zip.close()


def add_binaries(wheel: Wheel, binaries: pathlib.Path) -> None:
    for file in sorted(binaries.iterdir()):
        wheel.add(f"{NAME}/{file.name}", file.read_bytes(), 0o755)
    for command in ("dqlite-run", "dqlite-ctl"):
        wheel.add(f"{NAME}-{version()}.data/data/share/bash-completion/completions/{command}", (ROOT / "packaging" / "completion.bash").read_bytes())


def pack(binaries: Optional[pathlib.Path], platforms: str, folder: str) -> str:
    """Writes the wheel into `folder`, and returns its name. `platforms` are platform tags, separated by dots."""
    info = f"{NAME}-{version()}.dist-info"
    tags = "".join(f"Tag: py3-none-{each}\n" for each in platforms.split("."))
    name = f"{NAME}-{version()}-py3-none-{platforms}.whl"
    wheel = Wheel(pathlib.Path(folder) / name)
    for file_name, content in module_files().items():
        wheel.add(f"{NAME}/{file_name}", content)
    if binaries is not None:
        add_binaries(wheel, binaries)
    wheel.add(f"{info}/WHEEL", f"Wheel-Version: 1.0\nGenerator: {NAME}\nRoot-Is-Purelib: false\n{tags}".encode())
    wheel.add(f"{info}/LICENSE", (ROOT / "LICENSE").read_bytes())
    wheel.add(f"{info}/NOTICES", (ROOT / "packaging" / "NOTICES").read_bytes())
    for file_name, text in metadata().items():
        wheel.add(f"{info}/{file_name}", text.encode())
    wheel.close(info)
    return name


def build_wheel(folder: str, config_settings: Optional[Dict[str, str]] = None, metadata_directory: Optional[str] = None) -> str:
    """Builds a wheel for this machine, whatever its C library is."""
    if sys.platform in ("darwin", "win32"):
        return pack(None, PORTABLE_PLATFORMS, folder)

    with tempfile.TemporaryDirectory() as scratch:
        binaries = pathlib.Path(scratch) / "binaries"
        code = subprocess.call(["sh", str(ROOT / "packaging" / "from_source.sh"), f"{scratch}/build", str(binaries)])
        if code != 0:
            raise SystemExit(code)  # the script has said why
        return pack(binaries, f"linux_{platform.machine()}", folder)


def build_sdist(folder: str, config_settings: Optional[Dict[str, str]] = None) -> str:
    """Packs the files that git tracks, so that no key or database of a clone is published. Returns the name of the archive."""
    listed = subprocess.run(["git", "-C", str(ROOT), "ls-files", "-z", "--", *SOURCE_PATHS], stdout=subprocess.PIPE)
    if listed.returncode != 0 or not listed.stdout:
        raise SystemExit(f"cannot build a source distribution: git lists no file in {ROOT}; build it in a clone")

    top = f"{NAME}-{version()}"
    description = metadata()["METADATA"].encode()
    with tarfile.open(pathlib.Path(folder) / f"{top}.tar.gz", "w:gz", format=tarfile.PAX_FORMAT) as archive:
        for name in listed.stdout.decode().rstrip("\0").split("\0"):
            archive.add(ROOT / name, f"{top}/{name}")

        entry = tarfile.TarInfo(f"{top}/PKG-INFO")
        entry.size = len(description)
        archive.addfile(entry, io.BytesIO(description))
    return f"{top}.tar.gz"


def prepare_metadata_for_build_wheel(folder: str, config_settings: Optional[Dict[str, str]] = None) -> str:
    info = pathlib.Path(folder) / f"{NAME}-{version()}.dist-info"
    info.mkdir()
    for file_name, text in metadata().items():
        (info / file_name).write_bytes(text.encode())
    return info.name


def main(*arguments: str) -> None:
    if arguments[0] == "--portable":
        pack(None, PORTABLE_PLATFORMS, arguments[1])
        return

    binaries, processor, folder = arguments
    pack(pathlib.Path(binaries), platform_of(pathlib.Path(binaries), processor), folder)


if __name__ == "__main__":
    main(*sys.argv[1:])
