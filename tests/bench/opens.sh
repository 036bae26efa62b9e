#!/bin/bash
# Measures the open of an ordinary file under dqlite-run. Installs what it needs and builds first. See README.md here.
#
#   tests/bench/opens.sh [--old DIR] [--rounds N]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
install_missing "${BUILD_PACKAGES[@]}"
build build dqlite dqlite-run dqlite_preload
exec "$PYTHON" "$ROOT/tests/bench/program_opens.py" "$@"
