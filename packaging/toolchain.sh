#!/bin/bash
# Installs GCC 16 and CMake 4.4 from conda-forge, for a system that has older ones, such as Debian 12 and 13. It needs micromamba.
# The compiler uses the system's headers and libraries, and links its own libstdc++ statically.
#
#   packaging/toolchain.sh [PREFIX]              the commands go to PREFIX/bin, and the rest to PREFIX/lib/dqlite-toolchain; default /usr/local
#   packaging/toolchain.sh PREFIX PROCESSOR      only a cross compiler for aarch64 or x86_64, as PROCESSOR-linux-gnu-gcc and -g++
set -eu -o pipefail

prefix=$(realpath -m "${1:-/usr/local}")
processor=${2:-$(uname -m)}
tools=$prefix/lib/dqlite-toolchain
triplet=$processor-conda-linux-gnu
compiler=gxx_impl_linux-${processor/x86_64/64}

# create NAME PACKAGE
create() {
  rm -rf "${tools:?}/$1"
  micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$tools/$1" "$2"
}

# add_command NAME PROGRAM [OPTION]: a later --sysroot overrides this one.
add_command() {
  rm -f "$prefix/bin/$1"
  printf '#!/bin/sh\nexec "%s" %s "$@"\n' "$2" "${3:-}" >"$prefix/bin/$1"
  chmod +x "$prefix/bin/$1"
}

if ! command -v micromamba >/dev/null; then
  echo "Cannot install the toolchain: micromamba is missing; install it, or get GCC 16 and CMake 4.4 in another way" >&2
  exit 1
fi
mkdir -p "$prefix/bin" "$tools"

if [ $# -eq 2 ]; then
  create "$processor" "$compiler>=15"  # the cross compilers are published later than the native ones
  for name in gcc g++; do add_command "$processor-linux-gnu-$name" "$tools/$processor/bin/$triplet-$name"; done
else
  create "$processor" "$compiler=16"
  create cmake cmake=4.4
  for name in cc c++ gcc g++; do add_command "$name" "$tools/$processor/bin/$triplet-$name" --sysroot=/; done
  for name in cmake cpack ctest; do add_command "$name" "$tools/cmake/bin/$name"; done
fi

[ $# -eq 2 ] || echo "The commands in $prefix/bin now run GCC 16 and CMake 4.4; docs/install.md says how to undo this."

# conda's specs would put this directory into the search path of each binary, and the system's shared libstdc++ is too old.
find "$tools/$processor" \( -name specs -o -name libstdc++.so \) -delete
