#!/bin/bash
# Measures a static program whose database --files replicates. Installs what it needs and builds first. See README.md here.
#
#   tests/bench/static.sh [--small-mb N] [--large-mb N] [--rounds N] [--takeover SECONDS] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
install_missing "${BUILD_PACKAGES[@]}" python3-psycopg2
build build dqlite dqlite-run dqlite-ctl dqlite_preload
exec "$PYTHON" "$ROOT/tests/bench/program_static.py" "$@"
