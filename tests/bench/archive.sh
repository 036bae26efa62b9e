#!/bin/bash
# Measures what an archive costs, and how fast it is restored. Builds first. See README.md here.
#
#   tests/bench/archive.sh [--quick] [--only ROW]... [--rounds 9] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
install_missing "${BUILD_PACKAGES[@]}"
build build dqlite measure
exec "$PYTHON" "$ROOT/tests/bench/archive.py" "$@"
