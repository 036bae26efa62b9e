#!/bin/sh
# Builds dqlite.so, dqlite-preload.so and dqlite-run for pip and npm, with the system's tools. It installs and downloads nothing.
#
#   packaging/from_source.sh BUILD_FOLDER RESULT_FOLDER
set -eu
exec >&2  # scripts read the standard output of `npm pack`

if ! cmake -S "$(dirname "$0")/.." -B "$1" -DBUILD_TESTING=OFF -DCMAKE_UNITY_BUILD=ON -DCMAKE_UNITY_BUILD_BATCH_SIZE=24; then
  echo "sqlite-quorum is built from source here, and a tool or library for that is missing. On Debian and Ubuntu:"
  echo "  apt-get install g++ make cmake pkg-config libuv1-dev liblz4-dev libssl-dev libxxhash-dev libsqlite3-dev"
  exit 1
fi
cmake --build "$1" --parallel "${CMAKE_BUILD_PARALLEL_LEVEL:-$(nproc)}"
cmake --install "$1" --component binaries --prefix "$2"
