#!/bin/bash
# Measures worker processes on three machines with a delay between them, beside other builds, PostgreSQL, etcd and a plain
# SQLite file. Installs what it needs and builds first. See README.md here.
#
#   tests/bench/cluster.sh [CASE]... [--library LIBRARY] [--beside NAME=LIBRARY]... [--peers LIST]
#                          [--rounds N] [--seconds S] [--quick] [--perf DIR] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/cluster_setup.sh"
[[ " $*" != *" --perf"* ]] || install_missing linux-perf
targets=(measure cluster_driver)
[[ " $*" == *" --library"* ]] || targets+=(dqlite)
build build "${targets[@]}"
exec "$PYTHON" "$ROOT/tests/bench/cluster_writes.py" "$@"
