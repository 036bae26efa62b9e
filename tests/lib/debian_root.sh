#!/bin/bash
# A minimal Debian in a folder, with the network of this machine. Its packages come from the archive that apt uses here.
#
#   tests/lib/debian_root.sh make FOLDER RELEASE      where none can be made it prints why, and exits with 77
#   tests/lib/debian_root.sh run FOLDER COMMAND...    in root's home there; all its processes and mounts end with this one
set -eu -o pipefail
source "$(dirname "${BASH_SOURCE[0]}")/setup.sh"
source "$ROOT/packaging/debian/archive.sh"

impossible() {
  echo "$*"
  exit 77
}

make_root() {
  local folder=$1 release=$2 archive output
  [ "$(id -u)" -eq 0 ] || impossible "only root can make a root directory"
  unshare --mount --pid --fork true 2>/dev/null || impossible "no namespaces can be made here"
  archive=$(debian_archive bookworm || debian_archive trixie) || impossible "apt has no archive of Debian 12 or 13 here"
  install_missing debootstrap >&2
  mkdir -p "$folder"
  chmod 755 "$folder"  # users other than root live there, too
  # The namespaces take debootstrap's mounts with them if it is interrupted.
  if ! output=$(unshare --mount --pid --fork --kill-child debootstrap --variant=minbase "$release" "$folder" "$archive" 2>&1); then
    [[ $output != *"Failed getting release file"* ]] || impossible "the archive does not serve $release"
    fail "$(tail -n 20 <<<"$output")"
  fi
  cp /etc/resolv.conf "$folder/etc/"
  touch "$folder/etc/hosts"  # empty; tests mount files of their own over it
  apt-config dump | grep -i '^Acquire::https\?::' >"$folder/etc/apt/apt.conf.d/90here" || true  # proxies
  # A mirror of npm's registry may have its certificate from an authority that this machine was told to trust.
  [ ! -d /usr/local/share/ca-certificates ] || cp -rL /usr/local/share/ca-certificates "$folder/usr/local/share/"
}

# pivot_root makes the folder the root of all mounts: after a mere chroot the kernel would create no user namespaces, which many
# tests need.
run_in_root() {
  exec unshare --mount --pid --fork --kill-child sh -c '
    mount --bind "$0" "$0" && mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && mount --rbind /sys "$0/sys" &&
    cd "$0" && pivot_root . . && umount -l . && cd /root &&
    exec env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"' "$@"
}

[ $# -ge 3 ] || fail "usage: debian_root.sh make FOLDER RELEASE, or debian_root.sh run FOLDER COMMAND..."
case $1 in
  make) make_root "${@:2}" ;;
  run) run_in_root "${@:2}" ;;
  *) fail "unknown command $1: make or run" ;;
esac
