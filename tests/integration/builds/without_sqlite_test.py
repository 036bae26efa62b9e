"""The programs and libraries of this machine that contain no SQLite: nothing may be found in them."""

import os
import pathlib
import shutil

from checking import CheckingTest
from corpus import sections

SQLITE_TEXT = b"malformed database schema (%s)"
LARGEST = 20


def is_program_or_library(file):
    """True if the file is a 64-bit ELF executable or shared object, and dqlite-run would not warn of its privileges."""
    if file.is_symlink() or not file.is_file() or not os.access(file, os.R_OK) or file.stat().st_mode & 0o6000:
        return False
    with file.open("rb") as content:
        header = content.read(18)
    return header.startswith(b"\x7fELF\x02") and header[16:] in (b"\x02\0", b"\x03\0") and "security.capability" not in os.listxattr(file)


def files_without_sqlite():
    """Yields the files, the largest first. They include Rust's compiler, if it is installed."""
    folders = [pathlib.Path("/usr/bin"), pathlib.Path("/usr/lib"), *pathlib.Path.home().glob(".rustup/toolchains/*/lib")]
    files = [file for folder in folders for file in folder.rglob("*") if is_program_or_library(file) and "/debug/" not in str(file)]
    for file in sorted(files, key=lambda file: -file.stat().st_size):
        content = file.read_bytes()
        if b"malformed database schema" not in content and b"libsqlite3" not in content and b"musl" not in content[:4096]:
            yield file


class WithoutSqliteTest(CheckingTest):
    def test_no_file_is_taken_for_sqlite(self):
        count = 0
        for count, file in enumerate(files_without_sqlite(), 1):
            self.assert_verdict(file, 0, "contains no SQLite")
        print(f"{count} files ... ", end="")
        self.assertGreater(count, 500)

    def test_large_files_have_no_table_even_with_the_text_of_sqlite(self):
        """The search runs only in files with that text."""
        copy, count = self.directory / "copy", 0
        for file in files_without_sqlite():
            parts = sections(file)
            if ".rodata" not in parts or ".dynamic" not in parts:  # a static executable is refused whatever the search finds
                continue
            shutil.copyfile(file, copy)
            with copy.open("r+b") as content:
                content.seek(parts[".rodata"].start)
                content.write(SQLITE_TEXT)
            with self.subTest(file=file):
                self.assert_verdict(copy, 1, "no recognizable support for extensions")
            if (count := count + 1) == LARGEST:
                break
        self.assertEqual(LARGEST, count)
