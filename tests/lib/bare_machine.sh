#!/bin/bash
# Follows the README on a machine with nothing installed: a minimal Debian in a folder of its own, with a fresh clone that belongs to an
# ordinary user with sudo. Then it makes the packages there, tests them, and installs the .deb. Debian's packages come from the archive
# that apt uses here.
#
#   tests/lib/bare_machine.sh bookworm|trixie [argument of tests/run.sh...]
#
# The logs of the steps are copied to build/test-logs/RELEASE.
set -eu -o pipefail
source "$(dirname "${BASH_SOURCE[0]}")/setup.sh"

release=${1:-}
[[ $release == bookworm || $release == trixie ]] || fail "usage: tests/lib/bare_machine.sh bookworm|trixie [argument of tests/run.sh...]"
shift
machine=$(mktemp -d)
clone=$machine/home/tester/dqlite
logs=$ROOT/build/test-logs/$release

clean_up() {
  rm -rf "$logs"
  mkdir -p "$logs"
  cp -r "$clone/build/test-logs/." "$logs" 2>/dev/null || true
  rm -rf --one-file-system "$machine"
}

in_machine() {
  "$ROOT/tests/lib/debian_root.sh" run "$machine" "$@"
}

# as_user COMMAND: runs a shell command in the clone, with the PATH and the umask of a login.
as_user() {
  echo "\$ $1"
  in_machine bash -c '"$@"; exit' bash su --login tester --command "cd dqlite && $1"  # as process 1, bash reaps orphans
}

check_installation() {
  as_user "sqlite3 :memory: '.load dqlite' 'SELECT dqlite_version()' && dqlite-run --version && dqlite-ctl --version"
}

trap clean_up EXIT
reason=$("$ROOT/tests/lib/debian_root.sh" make "$machine" "$release") || {
  [ $? -eq 77 ] || exit 1
  echo "not checked: $reason"
  exit 0
}
echo force-unsafe-io >"$machine/etc/dpkg/dpkg.cfg.d/no-fsync"
echo "127.0.0.1 localhost $HOSTNAME" >"$machine/etc/hosts"  # sudo looks up the host name
in_machine env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends sudo >/dev/null
in_machine useradd --create-home --shell /bin/bash tester
echo "tester ALL=(ALL) NOPASSWD: ALL" >"$machine/etc/sudoers.d/tester"
git clone -q --no-hardlinks "$ROOT" "$clone"
in_machine chown -R tester: /home/tester

# Neither Debian has the compiler, CMake or Node.js in the required versions.
install -t "$machine/usr/local/bin" "$(command -v micromamba)" "$(command -v node)"
tar -C / -c ".$(npm root --global)/npm" ".$(command -v npm)" | tar -C "$machine" -x
echo "export NODE_USE_SYSTEM_CA=1" >"$machine/etc/profile.d/node.sh"  # for a mirror of npm's registry; see debian_root.sh
as_user "sudo apt-get install -y -q --no-install-recommends ca-certificates libatomic1 && sudo packaging/toolchain.sh"

as_user "examples/cluster.sh"
as_user "sudo cmake --install build && cp build/install_manifest.txt ../installed.txt"
check_installation
as_user "tests/run.sh ${*@Q}"

as_user "sudo xargs rm <../installed.txt"
as_user "tests/packages/run"
as_user "sudo apt-get install -y -q ./build/test-packages/sqlite-quorum_*.deb"
check_installation
echo "The README's commands and the packages work on $release."
