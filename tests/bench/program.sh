#!/bin/bash
# Measures one ordinary program under dqlite-run --single, beside PostgreSQL, a plain SQLite file and another build.
# Installs what it needs and builds first. See README.md here.
#
#   tests/bench/program.sh [--only CASE]... [--old DIR] [--rounds N] [--seconds S] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/cluster_setup.sh"
install_missing python3-psycopg2
build build cluster_driver dqlite dqlite-run dqlite-ctl dqlite_preload
exec "$PYTHON" "$ROOT/tests/bench/program.py" "$@"
