#!/bin/bash
# Makes vmlinuz, initrd and root.img for the virtual machine, from the Debian release of this machine. They are kept until this script
# or guest/ changes. If they cannot be made here, it prints why, and exits with 77.
#
#   tests/vm/image.sh FOLDER
set -eu -o pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../lib/setup.sh"

folder=${1:?usage: image.sh FOLDER}
mkdir -p "$folder"
exec 9<"$folder"
flock 9  # both steps of the suite may start at once

release=$(source /etc/os-release && echo "$VERSION_CODENAME")
recipe="$release $(cat "$ROOT"/tests/vm/{image.sh,guest/*} | sha256sum)"
[ "$(cat "$folder/complete" 2>/dev/null)" != "$recipe" ] || exit 0

rm -rf "${folder:?}"/{complete,root,root.img}
"$ROOT/tests/lib/debian_root.sh" make "$folder/root" "$release"
cp -r "$ROOT/tests/vm/guest" "$folder/root/"
output=$("$ROOT/tests/lib/debian_root.sh" run "$folder/root" /guest/make_bootable 2>&1) || fail "$(tail -n 20 <<<"$output")"

mv "$folder"/root/boot/{vmlinuz,initrd} "$folder/"
mke2fs -q -t ext4 -d "$folder/root" "$folder/root.img" 3G >/dev/null
rm -rf "${folder:?}/root"
echo "$recipe" >"$folder/complete"
