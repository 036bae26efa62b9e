#!/bin/bash
# Runs a command in its own namespaces and control groups, where it can start a container engine without changing this machine.
# There is no route out, and all processes and mounts end with the command.
#
#   tests/integration/containers/sandbox.sh COMMAND...
set -eu -o pipefail

has_cgroup_v2() {
  [ -e /sys/fs/cgroup/cgroup.controllers ]
}

# Prints CONTROLLERS:PATH for each hierarchy of version 1.
hierarchies() {
  grep -v '^0::' /proc/self/cgroup | cut -d: -f2-
}

# Prints the new groups. With version 1 they are below the caller's, whose limits then hold. Version 2 allows no controllers
# below a group that has processes.
create_groups() {
  local controllers path group
  if has_cgroup_v2; then
    mktemp -d /sys/fs/cgroup/sandbox-XXXXXX
    return
  fi

  hierarchies | while IFS=: read -r controllers path; do
    group=$(mktemp -d "/sys/fs/cgroup/${controllers#name=}${path%/}/sandbox-XXXXXX")
    [ "$controllers" != cpuset ] || cp "$group"/../cpuset.{cpus,mems} "$group"
    echo "$group"
  done
}

mount_cgroup_v1() {
  local controllers
  mount -t tmpfs none /sys/fs/cgroup
  hierarchies | while IFS=: read -r controllers _; do
    mount --mkdir -t cgroup -o "$controllers" none "/sys/fs/cgroup/${controllers#name=}"
  done
}

mount_cgroup_v2() {
  mount -t cgroup2 none /sys/fs/cgroup
  mkdir /sys/fs/cgroup/init
  echo $$ >/sys/fs/cgroup/init/cgroup.procs
  sed -E 's/\w+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
}

# Only the network's settings belong to a namespace. The kubelet insists on some others, and gets copies to write to.
protect_kernel_settings() {
  local setting
  mount --bind /proc/sys/net /proc/sys/net
  mount --rbind /proc/sys /proc/sys
  mount -o remount,bind,ro /proc/sys
  for setting in /proc/sys/{vm/{overcommit_memory,panic_on_oom},kernel/{panic,panic_on_oops,keys/root_max{keys,bytes}}}; do
    cat "$setting" >"/run/${setting##*/}"
    mount --bind "/run/${setting##*/}" "$setting"
  done
}

set_up_namespaces() {
  local directory mount_cgroups=mount_cgroup_v1
  ! has_cgroup_v2 || mount_cgroups=mount_cgroup_v2
  for directory in /run /var/lib /var/log; do mount -t tmpfs none $directory; done
  protect_kernel_settings
  umount --lazy /sys
  mount -t sysfs -o ro none /sys
  $mount_cgroups
  mount --make-rshared /
  ip link set lo up
}

# The script runs three times: outside, as process 1 of the namespaces, and there again after it has entered the control groups.
case $1 in
  --enter-groups)
    for group in $2; do echo $$ >"$group/cgroup.procs"; done
    exec unshare --cgroup "$0" --inside "${@:3}"
    ;;
  --inside)
    set_up_namespaces
    exec tini -- "${@:2}"
    ;;
  *)
    groups=$(create_groups)
    trap 'for group in $groups; do find "$group" -depth -type d -delete; done' EXIT
    setpriv --pdeathsig KILL unshare --net --mount --uts --ipc --pid --fork --kill-child --mount-proc "$0" --enter-groups "$groups" "$@"
    ;;
esac
