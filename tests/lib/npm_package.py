"""Makes the npm package sqlite-quorum importable in a directory, from this source tree and without npm."""

import pathlib
import shutil
import subprocess

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]


def add_npm_package(directory: pathlib.Path, extension: pathlib.Path) -> None:
    package = directory / "node_modules" / "sqlite-quorum"
    sources = package / "packaging" / "node"
    shutil.copytree(REPOSITORY / "packaging" / "node", sources, ignore=shutil.ignore_patterns("built", "node_modules"))
    shutil.copy(REPOSITORY / "package.json", package)
    # Without a package of its own, a directory inside the repository would import the repository's package, which has no library.
    (directory / "package.json").write_text("{}")

    platform = subprocess.run(["node", "--print", "require('./platform.js')"], cwd=sources, check=True, stdout=subprocess.PIPE, text=True)
    binaries = sources / "built" / platform.stdout.strip()
    binaries.mkdir(parents=True)
    (binaries / "dqlite.so").symlink_to(extension)
