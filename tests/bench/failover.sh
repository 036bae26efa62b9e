#!/bin/bash
# Measures how long three nodes have no leader after the leader is killed, and after it has ended in an orderly way.
# Builds first. See README.md here.
#
#   tests/bench/failover.sh [--rounds 50] [--pauses 30 --pause-ms 100] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
install_missing "${BUILD_PACKAGES[@]}"
build build dqlite measure
exec "$PYTHON" "$ROOT/tests/bench/failover.py" "$@"
