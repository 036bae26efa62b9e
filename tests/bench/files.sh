#!/bin/bash
# Measures what dqlite-run --single --files costs. Installs what it needs and builds first. See README.md here.
#
#   tests/bench/files.sh [--only CASE]... [--rounds N] [--upload-mb N] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/cluster_setup.sh"
install_missing python3-psycopg2
build build cluster_driver dqlite dqlite-run dqlite-ctl dqlite_preload
exec "$PYTHON" "$ROOT/tests/bench/program_files.py" "$@"
