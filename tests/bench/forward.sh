#!/bin/bash
# Measures the forwarder of --forward under --files. Installs what it needs and builds first. See README.md here.
#
#   tests/bench/forward.sh [--old DIR] [--rounds N]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
install_missing "${BUILD_PACKAGES[@]}" python3-psycopg2
build build dqlite dqlite-run dqlite-ctl dqlite_preload
exec "$PYTHON" "$ROOT/tests/bench/program_forward.py" "$@"
