# shellcheck shell=bash
# Provides the servers and the delays that cluster.sh, sick_member.sh and program.sh share.
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"
# PostgreSQL's server needs the last three. The servers are only unpacked, because installing them would start services.
install_missing "${BUILD_PACKAGES[@]}" util-linux libpq-dev libicu-dev libxml2 tzdata
postgres_version=$(pkg-config --modversion libpq | cut -d . -f 1)
unpack build/cluster etcd-server "postgresql-$postgres_version" "postgresql-client-$postgres_version"
# A build that was configured without libpq lacks the driver's target.
if grep -qsx 'LIBPQ_FOUND:INTERNAL=' "$ROOT/build/CMakeCache.txt"; then cmake "$ROOT/build" >/dev/null; fi
[ "$ROOT/build/slow_sync.so" -nt "$ROOT/tests/bench/slow_sync.c" ] ||
  gcc -shared -fPIC -O2 -Wall -o "$ROOT/build/slow_sync.so" "$ROOT/tests/bench/slow_sync.c"
