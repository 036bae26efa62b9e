"""The names of the URI parameters. build_wheel.py generates the module from their declarations."""

from typing import List

NAMES: List[str]
