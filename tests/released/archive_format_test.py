"""Archives that released versions wrote give the same files and the same history with the present build."""

import json

import archiving
from archive_write import digest, observe
from states import HERE, unpack


class ArchiveFormatTest(archiving.ArchiveTest):
    def check_archive(self, path):
        expected = json.loads(path.read_text())
        settings, states = expected.pop("settings"), expected.pop("states")
        unpack(path.with_suffix(".tar.xz"), self.directory)
        self.configure(**settings)
        self.advance(2 * archiving.DAY)  # the archive was written with a clock that was a day ahead
        for state in states:
            for at in (state["position"], state["time"]):
                content, error = self.try_restore(at, state["database"])
                self.assertIsNone(error)
                self.assertEqual(state["digest"], digest(content), at)
        self.assertEqual(expected, observe(self, states))


for recorded in sorted(HERE.glob("archive-*/*.json")):
    setattr(ArchiveFormatTest, f"test_{recorded.parent.name}_{recorded.stem}", lambda self, path=recorded: self.check_archive(path))
