#!/bin/bash
# Demonstrates a cluster on this machine: starts three sqlite3 shells, imports real data, and kills the leader.
#
#   examples/cluster.sh           installs missing packages, builds the library, runs the demonstration, and deletes its data
#   examples/cluster.sh --keep    also leaves the cluster running in tmux, and prints how to attach to it
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../tests/lib/setup.sh"

packages=("${BUILD_PACKAGES[@]}")
has_apt || packages=("${EXAMPLE_PACKAGES[@]}")  # the user must install these by hand, so ask for no more than is needed
case ${1:-} in
  '') ;;
  --keep) packages+=(tmux) ;;
  *) fail "unknown option $1; usage: examples/cluster.sh [--keep]" ;;
esac
install_missing "${packages[@]}"
echo "Building the library. The first build takes several minutes."
build_with_progress build dqlite dqlite_preload dqlite-run dqlite-ctl  # all that `cmake --install` copies
exec "$PYTHON" "$ROOT/examples/demonstration.py" "$@"
