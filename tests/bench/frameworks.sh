#!/bin/bash
# Measures a Django site, its migrations and a job queue from npm on three machines, beside another build and PostgreSQL.
# Installs what it needs, and builds first unless --build is given. See README.md here.
#
#   tests/bench/frameworks.sh [--only ROW]... [--build DIR] [--old DIR] [--peers LIST] [--rounds N] [--seconds S]
#                             [--rtt-ms MS] [--rows N] [--workers N] [--directory DIR]
#
# The packages go into build/frameworks, or into the directory DQLITE_FRAMEWORKS. Delete it to get newer releases.
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"

DQLITE_FRAMEWORKS=$(realpath --canonicalize-missing "${DQLITE_FRAMEWORKS:-$ROOT/build/frameworks}")
export DQLITE_FRAMEWORKS

# provide NAME COMMAND...: runs the command, with the folder to fill as its last argument, unless the same command ran before.
provide() {
  local folder=$DQLITE_FRAMEWORKS/$1
  shift
  [ "$(cat "$folder/complete" 2>/dev/null)" != "$*" ] || return 0
  echo "Installing into $folder"
  rm -rf "$folder"
  quietly "$@" "$folder"
  echo "$*" >"$folder/complete"
}

# Without the lower bounds, the solver chooses an old psycopg and an old PostgreSQL.
provide conda micromamba create --quiet --yes --override-channels --channel conda-forge \
  'python>=3.14' 'django>=6' 'gunicorn>=25.1' 'psycopg>=3.3' psycopg-c 'postgresql>=18' --prefix
provide npm npm install --no-audit --no-fund --no-update-notifier --ignore-scripts liteque better-sqlite3 --prefix

if [[ " $*" != *" --build"* ]]; then
  install_missing "${BUILD_PACKAGES[@]}" libpq-dev
  # A build that was configured without libpq lacks the proxy's target.
  if grep -qsx 'LIBPQ_FOUND:INTERNAL=' "$ROOT/build/CMakeCache.txt"; then cmake "$ROOT/build" >/dev/null; fi
  build build cluster_driver dqlite dqlite-run dqlite-ctl dqlite_preload
fi
exec "$PYTHON" "$ROOT/tests/bench/frameworks.py" "$@"
