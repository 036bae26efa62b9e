#!/bin/bash
# Builds the files of the container image for musl, laid out for /usr/local. The Dockerfile beside it installs the tools.
#
#   packaging/musl/image.sh FOLDER      an absolute path
set -eu -o pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../../tests/lib/setup.sh"
source "$ROOT/packaging/debian/archive.sh"
source "$ROOT/packaging/musl/toolchain.sh"

image=${1:?usage: image.sh FOLDER}
processor=$(uname -m)

reason=$(get_musl_toolchain) || fail "Cannot build for musl: $reason"
unpack_sources "$MUSL/sqlite" sqlite3 || fail "Cannot build for musl: apt reaches no source packages of Debian 12"
cd "$MUSL/sqlite/sqlite3"
quietly ./configure --disable-tcl
quietly make sqlite3.c

configure_musl "$processor"
cmake --build "$ROOT/build-musl-$processor" --parallel "$(sh "$ROOT/packaging/parallel_jobs.sh")"
install_musl "$processor" "$image/lib"
mkdir "$image/bin"
mv "$image"/lib/dqlite-{ctl,run} "$image/bin"
install -D -m 644 -t "$image/share/doc/sqlite-quorum" "$ROOT"/{LICENSE,packaging/NOTICES}

# The commands use this SQLite if the image has none.
"$MUSL/$processor/bin/musl-cc" "${LIBRARY_FLAGS[@]}" -shared -s -DSQLITE_ENABLE_{COLUMN_METADATA,DBSTAT_VTAB,FTS4,FTS5,MATH_FUNCTIONS,RTREE} \
  sqlite3.c -o "$image/lib/dqlite-sqlite.so"
