#!/bin/bash
# Makes all files of a release. For x86-64 and arm64 each: a wheel, a .deb and a tarball for glibc, and a wheel and a tarball for musl.
# One npm package has all of those binaries. It runs on Debian 12, and installs the compilers that are missing.
#
#   packaging/build.sh [--native | --quick | --musl] [FOLDER]
#
#   --native   for this machine's processor and glibc alone; this also runs on Debian 13
#   --quick    like --native, but from the quick build in build/, which is less optimized; for tests
#   --musl     for this machine's processor and musl alone
#   FOLDER     build/packages; packages of an earlier run in it are replaced
set -eu -o pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../tests/lib/setup.sh"
source "$ROOT/packaging/debian/archive.sh"
source "$ROOT/packaging/debian/updates.sh"
source "$ROOT/packaging/musl/toolchain.sh"
umask 022

VERSION=$(sed -n 's/^project(dqlite VERSION \([0-9.]*\).*/\1/p' "$ROOT/CMakeLists.txt")
NATIVE=$(uname -m)
declare -A DEBIAN_NAME=([x86_64]=amd64 [aarch64]=arm64) NODE_NAME=([x86_64]=x64 [aarch64]=arm64)

check_version() {
  local tag
  grep -qF "\"version\": \"$VERSION\"" "$ROOT/package.json" ||
    fail "CMakeLists.txt has the version $VERSION and package.json another: write $VERSION there"
  tag=$(git -C "$ROOT" describe --tags --exact-match --match 'v[0-9]*' 2>/dev/null) || return 0
  [ "$tag" = "v$VERSION" ] || fail "CMakeLists.txt has the version $VERSION and the tag is $tag: change one of them"
}

is_release() {
  git -C "$ROOT" describe --tags --exact-match --match 'v[0-9]*' >/dev/null 2>&1
}

# These libraries are inside the extension, so their fixes reach users only with new packages. Only a release refreshes apt's lists.
check_security_updates() {
  local outdated
  if is_release; then as_root apt-get update -q >/dev/null </dev/null; fi
  outdated=$(
    outdated_installed
    for processor in "${processors[@]}"; do outdated_in_sysroot "$ROOT/build-$processor"; done
    [ ${#musl_processors[@]} -eq 0 ] || outdated_sources "$MUSL"
  )
  [ -n "$outdated" ] || return 0
  if is_release; then fail "Cannot make a release with outdated libraries:"$'\n'"$outdated"; fi
  echo "Warning: the packages will contain outdated libraries, which may lack security fixes:"$'\n'"$outdated" >&2
}

# Without the toolchain the packages for musl are left out, unless nothing else is wanted or this is a release.
check_musl() {
  local reason
  [ ${#musl_processors[@]} -gt 0 ] || return 0
  reason=$(get_musl_toolchain) && return
  if [ ${#processors[@]} -eq 0 ] || is_release; then fail "The packages for musl cannot be made: $reason"; fi
  echo "The packages for musl are skipped: $reason" >&2
  musl_processors=()
}

# configure_cross DIRECTORY PROCESSOR: the libraries are in a sysroot inside the directory, so dpkg gets no second architecture.
configure_cross() {
  local directory=$1 processor=$2 sysroot=$ROOT/$1/sysroot
  install_missing "binutils-${processor/_/-}-linux-gnu"
  [ ! -f "$ROOT/$directory/build.ninja" ] || return 0
  quietly "$ROOT/packaging/toolchain.sh" "$ROOT/$directory/compiler" "$processor"
  unpack_packages "$sysroot" bookworm "${DEBIAN_NAME[$processor]}" lib{c6,uv1,lz4,expat1,ssl,xxhash,sqlite3}-dev ||
    fail "apt reaches no archive of Debian 12 for $processor here: use --native"
  PATH=$ROOT/$directory/compiler/bin:$PATH configure "$directory" --toolchain "$ROOT/packaging/cross.cmake" \
    -DCMAKE_SYSTEM_PROCESSOR="$processor" -DCMAKE_SYSROOT="$sysroot" \
    -DCPACK_DEBIAN_PACKAGE_ARCHITECTURE="${DEBIAN_NAME[$processor]}" -DBUILD_TESTING=OFF
}

# require_static DIRECTORY: a wheel or an npm package cannot declare shared libraries as its dependencies.
require_static() {
  local shared
  shared=$(sed -n 's/^DQLITE_LINKED_DYNAMICALLY:INTERNAL=//p' "$ROOT/$1/CMakeCache.txt")
  [ -z "$shared" ] || fail "Cannot make packages: $1 links ${shared//;/, } dynamically; install the static libraries, and delete that folder"
}

# tarball NAME PARENT FILE...
tarball() {
  tar -C "$2" --sort=name --owner=0 --group=0 -czf "$stage/done/$1" "${@:3}"
}

# packages_for PROCESSOR: its binaries stay in the stage, for the npm package.
packages_for() {
  local processor=$1 directory=build-$1 binaries=$stage/package/packaging/node/built/linux-${NODE_NAME[$1]}
  if [ -n "$is_quick" ]; then
    directory=build
  elif [ "$processor" = "$NATIVE" ]; then
    configure "$directory" -DBUILD_TESTING=OFF
  else
    configure_cross "$directory" "$processor"
  fi
  build "$directory" dqlite dqlite_preload dqlite-run dqlite-ctl
  require_static "$directory"
  [ -f "$ROOT/$directory/libsqlite-quorum.a" ] || fail "Cannot make packages: $directory lacks libsqlite-quorum.a; see $directory/link/archive.log"
  quietly cmake --install "$ROOT/$directory" --component binaries --prefix "$binaries"
  quietly cpack --config "$ROOT/$directory/CPackConfig.cmake" -B "$stage/deb"
  mv "$stage"/deb/*.deb "$stage/done"
  quietly "$PYTHON" "$ROOT/packaging/python/build_wheel.py" "$binaries" "$processor" "$stage/done"
  tarball "sqlite-quorum-$VERSION-linux-$processor.tar.gz" "$binaries" dqlite.so
}

# musl_packages_for PROCESSOR: no .deb brings the commands to these systems, so the tarball has them, laid out for /usr/local.
musl_packages_for() {
  local processor=$1 binaries=$stage/package/packaging/node/built/linux-${NODE_NAME[$1]}-musl tree=$stage/musl-$1
  install_musl "$processor" "$binaries"
  require_static "build-musl-$processor"
  quietly "$PYTHON" "$ROOT/packaging/python/build_wheel.py" "$binaries" "$processor" "$stage/done"
  install -D -t "$tree/bin" "$binaries"/dqlite-{ctl,run}
  install -D -t "$tree/lib" "$binaries"/dqlite{,-preload}.so
  tarball "sqlite-quorum-$VERSION-linux-$processor-musl.tar.gz" "$tree" bin/dqlite-{ctl,run} lib/dqlite{,-preload}.so
}

# npm_package: has the files that `npm pack` takes, but the binaries of each processor.
npm_package() {
  grep -v '"scripts"' "$ROOT/package.json" >"$stage/package/package.json"  # or npm asks users to approve a build
  cp "$ROOT"/{LICENSE,README.md} "$stage/package"
  cp "$ROOT"/packaging/{NOTICES,completion.bash} "$stage/package/packaging"
  find "$ROOT/packaging/node" -maxdepth 1 -type f -exec cp -t "$stage/package/packaging/node" {} +
  cp -r "$ROOT/packaging/node/async" "$stage/package/packaging/node"
  tarball "sqlite-quorum-$VERSION.tgz" "$stage" package
}

processors=(x86_64 aarch64)
musl_processors=(x86_64 aarch64)
is_quick=''
case ${1:-} in
  --native) processors=("$NATIVE") musl_processors=() && shift ;;
  --quick) processors=("$NATIVE") musl_processors=() is_quick=yes && shift ;;
  --musl) processors=() musl_processors=("$NATIVE") && shift ;;
esac
[[ $# -le 1 && ${1:-} != -* ]] || fail "usage: packaging/build.sh [--native | --quick | --musl] [FOLDER]"
[ -n "${NODE_NAME[$NATIVE]:-}" ] || fail "Packages are made on x86-64 and arm64, and this is $NATIVE: use cmake --install"
folder=${1:-$ROOT/build/packages}

has_apt || fail "Cannot make packages: this system has no apt; use Debian or Ubuntu, or cmake --install"
check_version
install_missing "${BUILD_PACKAGES[@]}" dpkg-dev file
# Runs take turns, because they share their build directories.
exec {lock}<"$ROOT/packaging"
flock "$lock"
check_musl
check_security_updates
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
mkdir -p "$stage/done" "$folder"
for processor in "${processors[@]}"; do
  packages_for "$processor"
done
for processor in "${musl_processors[@]}"; do
  musl_packages_for "$processor"
done
quietly "$PYTHON" "$ROOT/packaging/python/build_wheel.py" --portable "$stage/done"  # for macOS and Windows
npm_package
cat "$ROOT/LICENSE" "$ROOT/packaging/NOTICES" >"$stage/done/sqlite-quorum-$VERSION-licenses.txt"  # for the tarballs

rm -f "$folder"/sqlite[-_]quorum[-_][0-9]*{.whl,.deb,.tgz,.tar.gz,-licenses.txt}
ls "$stage/done"
mv "$stage"/done/* "$folder"
