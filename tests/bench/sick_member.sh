#!/bin/bash
# Measures COMMITs on two healthy machines while the third has a slow disk or a CPU quota. Installs what it needs and builds first.
# See README.md here.
#
#   tests/bench/sick_member.sh [--only CASE]... [--library LIBRARY] [--beside NAME=LIBRARY]... [--rounds N] [--seconds S] [--quick]
set -eu
source "$(dirname "${BASH_SOURCE[0]}")/cluster_setup.sh"
targets=(measure cluster_driver)
[[ " $*" == *" --library"* ]] || targets+=(dqlite)
build build "${targets[@]}"
exec "$PYTHON" "$ROOT/tests/bench/sick_member.py" "$@"
