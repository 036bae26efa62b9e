#!/bin/bash
# Measures time and memory of one large transaction on three nodes. Builds first. See README.md here.
#
#   tests/bench/large.sh [--mb 600] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
install_missing "${BUILD_PACKAGES[@]}"
build build dqlite measure
exec "$PYTHON" "$ROOT/tests/bench/large.py" "$@"
