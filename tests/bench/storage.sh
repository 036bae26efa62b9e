#!/bin/bash
# Measures what depends on the size of a database: adopting a file, restart, memory, checkpoint, verification, and a
# second node that joins. Compares with a plain copy and, up to 100 MB, with Canonical's dqlite. Builds first. See
# README.md here.
#
#   tests/bench/storage.sh [--mb 10,100,1000] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
source "$ROOT/tests/bench/setup_peers.sh"
exec "$PYTHON" "$ROOT/tests/bench/storage.py" "$@"
