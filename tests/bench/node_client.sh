#!/bin/bash
# Measures the client of sqlite-quorum/async beside node:sqlite, and a poll for changed databases. It needs `node` in PATH, and builds first
# unless --build is given. See README.md here.
#
#   tests/bench/node_client.sh [--only ROW]... [--build DIR] [--rounds N] [--seconds S] [--tenants N]... [--rtt-ms MS]...
#                              [--writers N] [--databases N] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"

if [[ " $*" != *" --build"* ]]; then
  install_missing "${BUILD_PACKAGES[@]}" libpq-dev
  # A build that was configured without libpq lacks the proxy's target.
  if grep -qsx 'LIBPQ_FOUND:INTERNAL=' "$ROOT/build/CMakeCache.txt"; then cmake "$ROOT/build" >/dev/null; fi
  build build cluster_driver dqlite dqlite-run dqlite-ctl
fi
exec "$PYTHON" "$ROOT/tests/bench/node_client.py" "$@"
