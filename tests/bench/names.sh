#!/bin/bash
# Measures how dqlite-run --single --files grows with the number of names. Installs what it needs and builds first. See README.md here.
#
#   tests/bench/names.sh [--only CASE]... [--rounds N] [--build DIR] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
install_missing "${BUILD_PACKAGES[@]}" util-linux mount
build build dqlite dqlite-run dqlite-ctl dqlite_preload
exec unshare --user --map-root-user --mount "$PYTHON" "$ROOT/tests/bench/names.py" "$@"
