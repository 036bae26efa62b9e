"""Checks a binary of any processor for the hardening that packaging/hardening.cmake asks for."""

import os
import pathlib
import re
import subprocess
from collections.abc import Iterable


def readelf(option: str, file: pathlib.Path) -> str:
    return subprocess.run(["readelf", "--wide", option, file], env=dict(os.environ, LC_ALL="C"), check=True,
                          capture_output=True, text=True).stdout


def missing_from_link(file: pathlib.Path) -> list[str]:
    """Returns the names of the linker's protections that the file lacks."""
    segments = readelf("--segments", file)
    found = {"position independence": "file type is DYN" in segments,
             "RELRO": "GNU_RELRO" in segments,
             "BIND_NOW": "BIND_NOW" in readelf("--dynamic", file),
             "non-executable stack": re.search(r"GNU_STACK .* RW  ", segments)}
    return [name for name, is_there in found.items() if not is_there]


def has_path(content: bytes, folder: pathlib.Path) -> bool:
    """The end of a longer path does not count. The pattern begins with the literal text, which makes the search fast."""
    path = re.escape(bytes(folder))
    return re.search(path + rb"(?<![\w.]" + path + rb")[/\0]", content) is not None


def missing_from_compilation(file: pathlib.Path, folders: Iterable[pathlib.Path]) -> list[str]:
    """Returns the names of the compiler's protections that the file lacks, and the `folders` that it names."""
    imports = readelf("--dyn-syms", file)
    content = file.read_bytes()
    found = {"stack protector": "__stack_chk_fail@" in imports,
             "_FORTIFY_SOURCE": re.search(r"__\w+_chk@", imports),
             **{f"absence of {folder}": not has_path(content, folder) for folder in folders}}
    return [name for name, is_there in found.items() if not is_there]
