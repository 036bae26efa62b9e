"""Nothing public is gone or changed: interface.txt has what there was."""

import unittest

from interface import listed, present


class InterfaceTest(unittest.TestCase):
    def test_nothing_public_is_gone_or_changed(self):
        self.assertEqual([], sorted(listed() - present()), "programs may use it: see tests/released/README.md")
