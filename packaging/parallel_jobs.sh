#!/bin/sh
# Prints how many compilers a container build can run at once. Each needs up to 2 GB, and Docker's virtual machine on macOS or
# Windows has less than that for each processor.
set -eu
jobs=$(awk '/^MemTotal/ { print int($2 / 2000000) }' /proc/meminfo)
[ "$jobs" -le "$(nproc)" ] || jobs=$(nproc)
[ "$jobs" -ge 1 ] || jobs=1
echo "$jobs"
