"""The files of the container image, in an empty root directory. tests/integration/containers tries them in Docker."""

import shutil
import subprocess

from cluster import EXTENSION, REPOSITORY
from installed import InstalledTest
from static_program import static_server

NAMESPACES = ["unshare", "--user", "--map-root-user", "--mount"]
ENTER = 'mount --rbind /proc root/proc; mount --rbind /dev root/dev; exec unshare --root root "$@"'


class ImageTest(InstalledTest):
    def test_a_static_program_runs_without_a_c_library(self):
        if subprocess.run([*NAMESPACES, "true"], capture_output=True).returncode != 0:
            self.skipTest("mount namespaces are not available")
        root = self.directory / "root"
        self.output(REPOSITORY / "packaging" / "image" / "assemble.sh", EXTENSION.parent, root / "usr" / "local")
        for name in "data", "dev", "proc":
            (root / name).mkdir()
        shutil.copy(static_server(), root / "program")

        launcher = "/usr/local/bin/dqlite-run --single --database /data/app.db --files /data --forward 8080:8000 --node-directory /node --"
        self.assertIn("ok\t42\n", self.output(*NAMESPACES, "--net", "sh", "-ec", ENTER, "sh", *launcher.split(), "/program", "/data/app.db", "SELECT 42"))
