"""What the build of the Python package derives from the sources."""

import sys

from cluster import REPOSITORY

sys.path.append(str(REPOSITORY / "packaging" / "python"))
from build_wheel import module_files, parameter_names  # noqa: E402

__all__ = ["module_files", "parameter_names"]
