#!/bin/sh
# Builds dqlite.so, dqlite-preload.so, dqlite-run and dqlite-ctl for pip and npm, with the system's tools. It installs and downloads nothing.
#
#   packaging/from_source.sh BUILD_FOLDER RESULT_FOLDER
set -eu
exec >&2  # scripts read the standard output of `npm pack`

# pip and npm hide the output of a build, so progress is also written to the terminal, if there is one.
tell_terminal() {
  [ -t 2 ] || printf '\r\033[Ksqlite-quorum: %s\n' "$1" 2>/dev/null >/dev/tty || true
}

# Copies its input, and reports the counter of make ("[ 12%] Building") or Ninja ("[3/40] Building").
show_progress() {
  while IFS= read -r line || [ -n "$line" ]; do
    printf '%s\n' "$line"
    case $line in
      \[*\]\ Building*) tell_terminal "${line%%]*}] compiling" ;;
      \[*\]\ Linking*) tell_terminal "${line%%]*}] linking" ;;
      *" is linked dynamically: "*) tell_terminal "${line#-- }" ;;
    esac
  done
}

# Prints the command that installs the build's dependencies. Alpine has no bash, so tests/lib/other_systems.sh cannot be used.
install_command() {
  if command -v dnf >/dev/null; then
    echo dnf install gcc-c++ libstdc++-static make cmake pkgconf-pkg-config libuv-devel lz4-devel expat-devel openssl-devel xxhash-devel sqlite-devel
  elif command -v pacman >/dev/null; then
    echo pacman -S --needed gcc make cmake pkgconf libuv lz4 expat openssl xxhash sqlite
  elif command -v apk >/dev/null; then
    echo apk add g++ make cmake pkgconf linux-headers libuv-dev libuv-static lz4-dev lz4-static expat-dev expat-static openssl-dev \
      openssl-libs-static xxhash-dev sqlite-dev
  else
    echo apt-get install g++ make cmake pkg-config libuv1-dev liblz4-dev libexpat1-dev libssl-dev zlib1g-dev libzstd-dev libxxhash-dev libsqlite3-dev
  fi
}

notice="building from source, which takes several minutes"
echo "sqlite-quorum: $notice"
tell_terminal "$notice"
rm -f "$1/configured" "$1/succeeded"  # sh has no pipefail
{ cmake -S "$(dirname "$0")/.." -B "$1" -DBUILD_TESTING=OFF 2>&1 && touch "$1/configured"; } | show_progress
if [ ! -e "$1/configured" ]; then
  echo "sqlite-quorum: cannot configure the build: a tool or library is missing, or GCC is older than 16, or CMake older than 4.4."
  echo "packaging/toolchain.sh of a clone installs those two. Install the rest with:"
  echo "  $(install_command)"
  exit 1
fi
{ cmake --build "$1" --parallel "${CMAKE_BUILD_PARALLEL_LEVEL:-$(nproc)}" 2>&1 && touch "$1/succeeded"; } | show_progress
[ -e "$1/succeeded" ] || exit 1
cmake --install "$1" --component binaries --prefix "$2"
