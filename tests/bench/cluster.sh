#!/bin/bash
# Measures worker processes on three machines with a delay between them, beside other builds, PostgreSQL, etcd and a plain
# SQLite file. Installs what it needs and builds first. See README.md here.
#
#   tests/bench/cluster.sh [CASE]... [--library LIBRARY] [--beside NAME=LIBRARY]... [--peers LIST]
#                          [--rounds N] [--seconds S] [--quick] [--perf DIR] [--directory DIR]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
# PostgreSQL's server needs the last three. The servers are only unpacked, because installing them would start services.
install_missing "${BUILD_PACKAGES[@]}" util-linux libpq-dev libicu-dev libxml2 tzdata
[[ " $*" != *" --perf"* ]] || install_missing linux-perf
postgres_version=$(pkg-config --modversion libpq | cut -d . -f 1)
unpack build/cluster etcd-server "postgresql-$postgres_version" "postgresql-client-$postgres_version"
# A build that was configured without libpq lacks the driver's target.
if grep -qsx 'LIBPQ_FOUND:INTERNAL=' "$ROOT/build/CMakeCache.txt"; then cmake "$ROOT/build" >/dev/null; fi
targets=(measure cluster_driver)
[[ " $*" == *" --library"* ]] || targets+=(dqlite)
build build "${targets[@]}"
[ "$ROOT/build/slow_sync.so" -nt "$ROOT/tests/bench/slow_sync.c" ] ||
  gcc -shared -fPIC -O2 -Wall -o "$ROOT/build/slow_sync.so" "$ROOT/tests/bench/slow_sync.c"
exec "$PYTHON" "$ROOT/tests/bench/cluster_writes.py" "$@"
