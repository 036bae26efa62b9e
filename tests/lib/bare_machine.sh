#!/bin/bash
# Runs examples/cluster.sh and tests/run.sh on a machine with nothing installed: a minimal Debian 12 in a folder of its
# own, with a fresh clone in root's home. The packages come from the archive that apt uses here. The last line is
# 'N passed, N failed'.
#
#   tests/lib/bare_machine.sh [argument of tests/run.sh...]
set -eu -o pipefail
source "$(dirname "${BASH_SOURCE[0]}")/setup.sh"

machine=$(mktemp -d)
trap 'rm -rf --one-file-system "$machine"' EXIT
reason=$("$ROOT/tests/lib/debian_root.sh" make "$machine" bookworm) || {
  [ $? -eq 77 ] || exit 1
  echo "not checked: $reason"
  exit 0
}
git clone -q "$ROOT" "$machine/root/dqlite"
"$ROOT/tests/lib/debian_root.sh" run "$machine" bash -c 'cd dqlite && examples/cluster.sh && cmake --install build --prefix /root/installed && exec tests/run.sh "$@"' bash "$@"
