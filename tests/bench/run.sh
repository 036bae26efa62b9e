#!/bin/bash
# Measures this project beside stock SQLite, Canonical's dqlite and etcd, and prints one table. Installs what it needs
# and builds first. See README.md here.
#
#   tests/bench/run.sh [--quick] [--only ROW]... [--rounds 5] [--seconds 1] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
source "$ROOT/tests/bench/setup_peers.sh"
# The network namespace keeps other traffic out, and allows a slow link.
exec unshare --net --map-root-user "$PYTHON" "$ROOT/tests/bench/run.py" "$@"
