# Sourced by tests/run.sh, examples/cluster.sh and others: installs packages, and builds.
#
#   source ".../tests/lib/setup.sh"
#   install_missing "${BUILD_PACKAGES[@]}"     by their names in Debian; says nothing when all are there
#   build build                                configures and builds into $ROOT/build
#
# Works in any directory and without a terminal, as root or with sudo. A failure prints the reason and ends the script.

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
PYTHON=/usr/bin/python3  # of Debian: its sqlite3 module can load extensions
[ -x $PYTHON ] || PYTHON=python3
source "$ROOT/tests/lib/other_systems.sh"

# Packages that build the extension and run the example. The static OpenSSL of Debian 13 needs zlib and zstd.
EXAMPLE_PACKAGES=(g++ cmake ninja-build pkg-config libuv1-dev liblz4-dev libexpat1-dev libssl-dev zlib1g-dev libzstd-dev libxxhash-dev
  libsqlite3-dev sqlite3 python3 unicode-data util-linux)
# Packages that also build and run the unit tests.
BUILD_PACKAGES=("${EXAMPLE_PACKAGES[@]}" libcpputest-dev openssl)
# Packages for the linters.
CHECK_PACKAGES=(clang-22 clang-format flake8 musl-dev mypy shellcheck)
# Packages for builds with a sanitizer. Without the symbolizer of llvm no suppression by name matches.
SANITIZER_PACKAGES=(clang-22 libclang-rt-22-dev llvm-22 lld-22)
# Packages for the networks, file systems and filters that the tests of real processes create, and for the manual's commands.
PROCESS_PACKAGES=(iproute2 nftables btrfs-progs e2fsprogs xfsprogs systemd libseccomp2 python3-django gunicorn curl tini libedit2 git)

fail() {
  echo "$*" >&2
  exit 1
}

# quietly COMMAND...: shows the output only if the command fails.
quietly() {
  local output
  output=$("$@" 2>&1) || fail "$1 failed: $output"
}

as_root() {
  if [ "$(id -u)" -eq 0 ]; then
    "$@"
  else
    sudo "$@"
  fi
}

apt_install() {
  # Another package manager may be running, as on a machine that has just started.
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends \
    -o DPkg::Lock::Timeout=120 "$@" </dev/null
}

# True on Debian and its derivatives. Other systems may have dpkg as a tool, but it knows none of their packages.
has_apt() {
  command -v apt-get >/dev/null && dpkg-query -W dpkg >/dev/null 2>&1
}

# install_missing PACKAGE...: without apt it installs nothing, and prints the command that does.
install_missing() {
  local package missing=() log lock
  if ! has_apt; then
    require_equivalents "$@"
    return
  fi
  for package in "$@"; do
    if ! dpkg-query -W -f='${db:Status-Status}\n' "$package" 2>/dev/null | grep -qx installed; then
      missing+=("$package")
    fi
  done
  [ ${#missing[@]} -eq 0 ] && return
  [ "$(id -u)" -eq 0 ] || command -v sudo >/dev/null ||
    fail "Neither root nor sudo here. Please run as root: apt-get install ${missing[*]}"
  echo "Installing Debian packages: ${missing[*]}"
  log=$(mktemp)
  # Scripts that run at the same time take turns, because apt does not wait for the locks of its lists and downloads.
  exec {lock}</etc/apt
  flock "$lock"
  # The package lists are fetched only if the present ones are missing, or older than the archive.
  if ! apt_install "${missing[@]}" >"$log" 2>&1; then
    echo "Fetching the package lists (apt-get update)"
    if ! { as_root apt-get update -q </dev/null && apt_install "${missing[@]}"; } >"$log" 2>&1; then
      cat "$log" >&2
      rm -f "$log"
      fail "apt-get could not install: ${missing[*]}"
    fi
  fi
  flock --unlock "$lock"  # a service that apt has started may have inherited the descriptor
  exec {lock}<&-
  rm -f "$log"
}

# Installs MinIO, rclone and Litestream in build/s3. Returns false if micromamba is missing or fails.
install_s3_programs() {
  local prefix=$ROOT/build/s3
  [ -x "$prefix/bin/minio" ] && [ -x "$prefix/bin/rclone" ] && [ -x "$prefix/bin/litestream" ] && return
  rm -rf "$prefix"
  micromamba create --quiet --yes --override-channels --channel conda-forge minio-server rclone litestream --prefix "$prefix"
}

# unpack DIRECTORY PACKAGE...: extracts packages below $ROOT. It is for those whose installation would start system services.
unpack() (
  local directory=$ROOT/$1 archive output
  shift
  [ "$(cat "$directory/complete" 2>/dev/null)" != "$*" ] || return 0
  has_apt || fail "Cannot download $*: these are Debian packages; run this on Debian"
  rm -rf "$directory"
  mkdir -p "$directory"
  cd "$directory" || exit
  output=$({ apt-get download "$@" || { as_root flock /etc/apt apt-get update -q && apt-get download "$@"; }; } 2>&1 </dev/null) || fail "$output"
  for archive in ./*.deb; do dpkg-deb --extract "$archive" . || exit; done
  echo "$*" >complete
)

# configure DIRECTORY [cmake argument...]: configures a build below $ROOT; quiet unless it fails or must use shared libraries.
configure() {
  local output
  { echo "cmake version 4.4" && cmake --version | sed -n 1p; } | sort --version-sort --check=quiet ||
    fail "Cannot build: CMake 4.4 and GCC 16 are needed; to install both into /usr/local, run: sudo $ROOT/packaging/toolchain.sh"
  mkdir -p "$ROOT/$1"
  output=$(flock "$ROOT/$1" cmake -S "$ROOT" -B "$ROOT/$1" -G Ninja "${@:2}" 2>&1) || fail "$output"
  sed -n '/ is linked dynamically: /s/^-- //p' <<<"$output"
}

# Configures build/ in the same way for users and for tests, so that nothing is compiled twice. Warnings are errors only with the
# compiler that the project is tested with: a newer one must not stop a user's build.
configure_default() {
  local strict=OFF testing=OFF
  [ "$(${CXX:-c++} -dumpfullversion 2>/dev/null)" != 16.2.0 ] || strict=ON
  ! pkg-config --exists cpputest || testing=ON
  configure build -DBUILD_TESTING=$testing -DDQLITE_QUICK_BUILD=ON -DCMAKE_COMPILE_WARNING_AS_ERROR=$strict
}

# configure_sanitizer DIRECTORY address|thread [cmake argument...]: a build with clang, which also checks -Wthread-safety. Nobody
# waits for one changed file there, so each target is one unit. The checks of addresses are calls, which compile faster than inline code.
configure_sanitizer() {
  local flags="-O1 -g1"
  [ "$2" != address ] || flags+=" -fsanitize-address-outline-instrumentation"
  install_missing "${SANITIZER_PACKAGES[@]}"
  configure "$1" -DDQLITE_SANITIZE="$2" -DCMAKE_CXX_COMPILER="$ROOT/tests/lib/clang++" -DCMAKE_BUILD_TYPE=Sanitizer \
    "-DCMAKE_CXX_FLAGS_SANITIZER=$flags" -DCMAKE_EXE_LINKER_FLAGS=-fuse-ld=lld -DCMAKE_UNITY_BUILD_BATCH_SIZE=0 -DCMAKE_COMPILE_WARNING_AS_ERROR=ON "${@:3}"
}

# build_with_progress DIRECTORY [target...]: builds below $ROOT. Scripts that run at the same time take turns.
build_with_progress() {
  [ -f "$ROOT/$1/build.ninja" ] || configure_default
  flock "$ROOT/$1" cmake --build "$ROOT/$1" --parallel "$(nproc)" ${2:+--target "${@:2}"} || fail "The build failed."
}

# build DIRECTORY [target...]: the same, but without a terminal it is quiet unless it fails.
build() {
  local output
  if [ -t 1 ]; then
    build_with_progress "$@"
  else
    output=$(build_with_progress "$@" 2>&1) || fail "$output"
  fi
}
