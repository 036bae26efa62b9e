#!/bin/bash
# Measures what applications do every day, beside a released build and PostgreSQL: they poll, upsert, migrate and idle. Installs what it needs
# and builds first. See README.md here.
#
#   tests/bench/everyday.sh [--build DIR] [--old DIR] [--only LIST] [--rtt-ms N]... [--rounds N] [--seconds S] [--quick]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/cluster_setup.sh"
[[ " $*" != *" --perf"* ]] || install_missing linux-perf
targets=(measure cluster_driver)
[[ " $*" == *" --build"* ]] || targets+=(dqlite dqlite-run dqlite_preload)
build build "${targets[@]}"
exec "$PYTHON" "$ROOT/tests/bench/everyday.py" "$@"
