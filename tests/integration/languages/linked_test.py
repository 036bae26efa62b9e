"""The programs of examples/link that need more than a C compiler and the system's SQLite. tests/packages/link_test.py has the others."""

from cluster import REPOSITORY
from javascript import RUNTIMES
from linked import LinkedTest

AMALGAMATION = RUNTIMES / "better-sqlite3/node_modules/better-sqlite3/deps/sqlite3"


class LinkedLanguagesTest(LinkedTest):
    LONGEST_S = 900  # the first build compiles the drivers

    def test_rust(self):
        """Cargo uses the sources of Debian's packages, and no network."""
        (self.directory / ".cargo").mkdir()
        (self.directory / ".cargo/config.toml").write_text(
            '[source.crates-io]\nreplace-with = "debian"\n[source.debian]\ndirectory = "/usr/share/cargo/registry"\n')
        target = REPOSITORY / "build" / "cargo"
        self.output("cargo", "build", "--offline", "--manifest-path", "rust/Cargo.toml", "--target-dir", target)
        self.check_single_node(target / "debug/notes")
        self.check_survives_a_killed_leader(target / "debug/notes")

    def test_static_go(self):
        """Debian's mattn/go-sqlite3 lacks the sources of SQLite, so the program gets the system's static library."""
        self.output("go", "build", "-tags", "libsqlite3", "-ldflags", "-extldflags '-static -lm'", "-o", "notes", "go/notes.go",
                    GO111MODULE="off", GOPATH="/usr/share/gocode", GOCACHE=str(REPOSITORY / "build" / "go-cache"), GOFLAGS="")
        self.check_is_static("notes")
        self.check_single_node("./notes")
        self.check_survives_a_killed_leader("./notes", host="localhost")

    def test_a_bundled_sqlite_without_loadable_extensions(self):
        if not AMALGAMATION.exists():
            self.skipTest("install_javascript has not installed better-sqlite3, which has the sources of SQLite")
        self.output("cc", "-c", "-DSQLITE_OMIT_LOAD_EXTENSION", "-DSQLITE_OMIT_DEPRECATED", AMALGAMATION / "sqlite3.c")
        linked = [f"-I{AMALGAMATION}", "c/notes.c", "sqlite3.o", *self.flags("--static", "sqlite-quorum")]
        self.output("cc", "-o", "notes", *linked)
        self.assertNotIn("libsqlite3", self.output("ldd", "notes"))
        self.check_single_node("./notes")
        self.check_survives_a_killed_leader("./notes")

        self.output("cc", "-static", "-s", "-Wl,--gc-sections", "-o", "static", *linked)
        for program in ("notes", "static"):
            (self.directory / f"of-{program}").mkdir()
            launch = [self.prefix / "bin/dqlite-run", "--database", f"of-{program}/app.db", "--timeout", "60s", "--", f"./{program}"]
            self.assertEqual("1\n", self.output(*launch, f"of-{program}/app.db", stdin="note\n"))
            self.assertTrue((self.directory / f"of-{program}/dqlite-node").is_dir())
