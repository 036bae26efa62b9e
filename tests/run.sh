#!/bin/bash
# Runs the tests; installs what is missing and builds first. The last line is 'N passed, N failed'.
#
#   tests/run.sh [--full]       unit tests, SQL scripts, real processes, the simulator and the released formats
#   tests/run.sh --quick        only the build, the unit tests and the SQL scripts
#   tests/run.sh --ci           also the linters, the tutorial under systemd and clusters with the previous release
#   tests/run.sh --release      also the sanitizers, the packages, other languages, servers, real systems and all releases
#   tests/run.sh --long         all steps, one after the other, with many more seeds and crashes; takes hours
#
#   --list         prints the steps of the run
#   --only NAME    runs only this step, or all steps NAME-*; may be given again
#   --resume       skips the steps that passed in the previous run of this length
#
# Each step prints one line when it ends. Its output is in build/test-logs/NAME.log, and its failures are printed at the end.
set -u
source "$(dirname "${BASH_SOURCE[0]}")/lib/setup.sh"
source "$ROOT/tests/lib/steps.sh"
source "$ROOT/tests/released/history.sh"

while [ $# -gt 0 ]; do
  case $1 in
    --quick | --full | --ci | --release | --long) level=${1#--} ;;
    --list) is_listing=yes ;;
    --only) only+=("${2:?--only needs a name}") && shift ;;
    --resume) is_resumed=yes ;;
    *) fail "unknown option $1: --quick, --full, --ci, --release, --long, --list, --only NAME or --resume" ;;
  esac
  shift
done

sources() {
  find codec raft vfs extension tests -name '*.h' -o -name '*.cc' | sort
}

check_format() {
  local version
  version=$(clang-format --version | grep -o 'version [0-9]*')
  if [ "$version" != "version 14" ]; then
    echo "not checked: clang-format here is ${version:-unknown}; the sources follow 14, which formats differently"
    return
  fi
  sources | xargs clang-format --dry-run -Werror
}

# files_with PATTERN: the text files of the tree in which a line matches. Not by git, which need not be here.
files_with() {
  grep -rIlE "$1" . --exclude-dir={.git,build,'build-*'} | sort
}

# -Wthread-safety checks only the mutexes of codec/base/threads/mutex.h, so the product has no others.
check_names() {
  tests/lib/scenarios.py && tests/lib/references.py && tests/lib/layers.py && tests/lib/message_texts.py && tests/mutation/run --check &&
    tests/lib/status_conditions.py &&
    ! grep -rnE 'std::[a-z_]*mutex' codec raft vfs extension --exclude=mutex.h
}

# Python, shell and JavaScript: the examples are type-checked, too.
check_scripts() {
  { find . -path './build*' -prune -o -name '*.py' -print && files_with '^#!.*python'; } | sort -u |
    xargs flake8 --max-line-length 160 &&
    mypy --cache-dir build/mypy --ignore-missing-imports examples/*.py tests/lib/{references,layers,message_texts,status_conditions}.py &&
    mypy --cache-dir build/mypy --strict packaging/python/build_wheel.py packaging/python/sqlite_quorum tests/model/check.py &&
    mypy --cache-dir build/mypy --strict --allow-untyped-calls --implicit-reexport --ignore-missing-imports --follow-imports=silent tests/bench/{everyday*,framework*,node_client,program*,sick*,tpc}.py &&
    MYPYPATH=tests/lib mypy --cache-dir build/mypy --strict --allow-untyped-calls --implicit-reexport --follow-imports=silent tests/process/support/isolation &&
    MYPYPATH=tests/lib:tests/process/support mypy --cache-dir build/mypy --strict --allow-untyped-calls --implicit-reexport --follow-imports=silent \
      tests/process/support/{reality,sick_member,application_database.py} tests/lib/cpu_quota.py &&
    files_with '^#!(/usr)?/bin/(env )?(ba)?sh' | xargs shellcheck -S warning -x &&
    tests/javascript/check
}

# The previous release has passed the linter. Without its commit, all sources stay.
omit_released_sources() {
  local unit changed
  has_commit "$PREVIOUS_RELEASE" || return 0
  changed=$(git diff --name-only "$PREVIOUS_RELEASE")
  git ls-files '*.cc' | grep -vxF "$changed" | sed "s|.*|#include \"$ROOT/&\"|" >build-tidy/released-includes
  find build-tidy -name 'unity_*.cxx' | while read -r unit; do
    grep -vxFf build-tidy/released-includes "$unit" >"$unit.new"
    mv "$unit.new" "$unit"
  done
}

# All sources of a part as one, so that what they include is analysed once; this also shows that they compile as one. Tests have
# a shorter list of checks, which their folder's own file names: the sources that are compiled as one lie elsewhere.
check_style() {
  local sources tests="^$ROOT/(build-tidy/)?tests/" code=0 gcc
  gcc=--gcc-install-dir=$(dirname "$(c++ -print-libgcc-file-name)")
  install_missing clang-tidy-22 clang-22
  configure build-tidy -DCMAKE_UNITY_BUILD_BATCH_SIZE=0 -DCMAKE_DISABLE_PRECOMPILE_HEADERS=ON  # for the commands; nothing is built there
  [ -n "${DQLITE_RELEASE:-}" ] || omit_released_sources
  sources=$(sed -n 's/^ *"file": "\(.*\)",*$/\1/p' build-tidy/compile_commands.json)
  local tidy=(xargs -n 1 -P "$(nproc)" "$(command -v clang-tidy-22 || echo clang-tidy)" --quiet -p build-tidy --extra-arg=-Wthread-safety
    --extra-arg="$gcc")

  # Parsing the standard library for each source would take a quarter of the time. The sources differ only in options for code generation.
  printf '#include <%s>\n' algorithm chrono condition_variable deque filesystem format functional future map memory random set thread variant |
    "$(command -v clang++-22 || echo clang++)" "$gcc" -std=c++23 -fpch-instantiate-templates -x c++-header - -o build-tidy/std.pch || return
  local precompiled=(--extra-arg={-include-pch,"$ROOT/build-tidy/std.pch",-Xclang,-fno-validate-pch})

  grep -vE "$tests" <<<"$sources" | grep -v '\.c$' | "${tidy[@]}" "${precompiled[@]}" || code=1
  grep '\.c$' <<<"$sources" | "${tidy[@]}" || code=1
  grep -E "$tests" <<<"$sources" | "${tidy[@]}" "${precompiled[@]}" --config-file=tests/.clang-tidy || code=1
  return $code
}

# In seconds, this finds the usual causes of a failure of the steps `alone` and `musl`.
check_portability() {
  local code=0
  tests/lib/includes.py --suspects || code=1
  tests/lib/glibc_names.py || code=1
  return $code
}

check_workflow() {
  if ! command -v micromamba >/dev/null; then
    echo "not checked: micromamba is missing, so actionlint cannot be installed"
    return
  fi
  [ -x build/actionlint/bin/actionlint ] ||
    micromamba create --quiet --yes --override-channels --channel conda-forge actionlint --prefix "$ROOT/build/actionlint"
  build/actionlint/bin/actionlint .github/workflows/*.yml
}

check_model() {
  install_missing spin
  when_idle tests/model/check.py
}

# with_product COMMAND...: builds the library and the commands first, so that a step can run alone in a fresh clone.
with_product() {
  [ -n "${DQLITE_IS_BUILT:-}" ] || build_product || return
  "$@"
}

build_product() {
  configure_default && build build dqlite dqlite_preload dqlite-run dqlite-ctl pipeline_node
}

# The process tests run meanwhile. The lower priority lets their nodes answer in time.
build_tests() {
  renice -n 3 "$BASHPID" >/dev/null
  build build all measure
}

# unit_tests DIRECTORY [ctest argument...]: the programs by ctest, their cases counted.
unit_tests() {
  local directory=$1 output code
  shift
  # One more than there are processors: two of the long ones mostly wait, for disks and for elections.
  # Never two runs at once: one could take the port of a node that the other restarts.
  output=$(flock "$LOGS" ctest --test-dir "$directory" --verbose --no-tests=error --timeout "$unit_timeout_s" -j "$(($(nproc) + 1))" "$@")
  code=$?
  echo "$output"
  # CppUTest ends with 'OK (12 tests, 10 ran, ...)' or 'Errors (3 failures, 12 tests, 10 ran, ...)', and counts a skipped test as run.
  echo "$output" | awk '
    /SKIPPED [A-Za-z0-9_]+\./ { skipped++ }
    match($0, /OK \([0-9]+ tests, [0-9]+ ran/) { split(substr($0, RSTART + 4), part, " "); ran += part[3] }
    match($0, /Errors \([0-9]+ failures, [0-9]+ tests, [0-9]+ ran/) { split(substr($0, RSTART + 8), part, " "); bad += part[1]; ran += part[5] }
    END { printf "%d passed, %d failed, %d skipped\n", ran - bad - skipped, bad, skipped }'
  return $code
}

unit() {
  local skipped=${DQLITE_SKIP:-}
  ! wanted sim full || skipped+=" SimSeeds.every_seed_is_safe_and_then_live"  # the step `sim` has that job
  build build && DQLITE_SKIP=$skipped unit_tests build
}

# With a sanitizer, the long forms of the tests would take more than an hour. `unit` runs those.
use_short_forms() {
  unset DQLITE_LONG DQLITE_DEFERRED_SEEDS DQLITE_FILES_SEEDS
}

address() {
  use_short_forms
  configure_sanitizer build-address address &&
    when_idle build build-address test_{codec,raft,vfs,extension,files,sim} &&
    DQLITE_SEEDS=$sanitized_seeds DQLITE_SKIP=$slow_for_address unit_tests build-address
}

thread() {
  local names
  use_short_forms
  names=$(IFS='|' && echo "${thread_modules[*]}")
  configure_sanitizer build-thread thread &&
    when_idle build build-thread "${thread_modules[@]/#/test_}" &&
    DQLITE_SKIP=$slow_for_thread TSAN_OPTIONS=halt_on_error=1 unit_tests build-thread -R "^($names)-[0-9]+\$"
}

# A test that depends on the speed of the machine fails here first.
unit_under_load() {
  local busy=() code=0
  use_short_forms
  build build
  for _ in 1 2; do
    timeout 1800 sh -c 'while :; do :; done' &
    busy+=($!)
  done
  DQLITE_SEEDS=100 unit_tests build --repeat until-fail:2 || code=1
  kill "${busy[@]}"
  return $code
}

# The long run also compares the costs with those of the releases.
count_costs() {
  build build dqlite measure test_vfs || return
  [ "$level" != long ] || tests/released/build || return
  tests/bench/counts.py
}

# The tests that run the binaries of the previous release, and those that run the binaries of all releases.
mixed_files=("$ROOT"/tests/released/{*_mixed,feature_level,upgrade}_test.py)
older_files=("$ROOT"/tests/released/older_*_test.py)

released_tests() {
  tests/pytest tests/released --no-skips "${mixed_files[@]/#/--ignore=}" "${older_files[@]/#/--ignore=}"
}

mixed_tests() {
  when_idle tests/released/build "$PREVIOUS_RELEASE" && with_product tests/pytest "${mixed_files[@]}" --no-skips -n 2
}

older_tests() {
  when_idle tests/released/build && with_product tests/pytest "${older_files[@]}" --no-skips -n 2
}

example() {
  examples/cluster.sh && examples/cluster.sh
}

# The tests mostly wait, so there are more workers than processors. Tests that share a server or a program form a group.
process_tests() {
  local marks="not release"
  [ -z "${DQLITE_RELEASE:-}" ] || marks=
  tests/pytest "$1" --rounds "$rounds" -n 8 --dist loadgroup -m "$marks"
}

# Rounds of the tests that kill processes; seeds of the simulation, which a sanitizer makes twenty times slower.
rounds=10 sanitized_seeds=100 sim_seeds=200 sim_options=() unit_timeout_s=1800
export DQLITE_SEEDS=600
# Only the long run has these under the sanitizers; `unit` has them always. They move hundreds of megabytes, repeat one path
# many times, or have nothing to do with threads.
slow_for_address="LargeCheckpoint S3Store.an_endless_listing_is_an_error SimSeeds.every_seed_is_safe_and_then_live"
slow_for_thread="LargeCheckpoint MachineCrash Differential"
thread_modules=(vfs raft)
# The rarest events of the simulation need about 900 seeds.
[ "${RANK[$level]}" -lt "${RANK[release]}" ] || sim_seeds=600 sim_options=(--every-event)
if [ "$level" = long ]; then
  rounds=200 sanitized_seeds=1000 sim_seeds=30000 unit_timeout_s=7200 slow_for_address='' slow_for_thread='' thread_modules+=(extension)
  export DQLITE_LONG=1 DQLITE_SEEDS=100000 DQLITE_DEFERRED_SEEDS=200 DQLITE_FILES_SEEDS=1000
fi

[ "${RANK[$level]}" -lt "${RANK[release]}" ] || export DQLITE_RELEASE=1

if [ -z "$is_listing" ]; then
  # In one call, because on a system without apt it prints the command that installs them.
  packages=("${BUILD_PACKAGES[@]}" valgrind python3-pytest python3-pytest-xdist)
  [ "$level" = quick ] || packages+=("${PROCESS_PACKAGES[@]}")
  [ "${RANK[$level]}" -lt "${RANK[ci]}" ] && [ ${#only[@]} -eq 0 ] || packages+=("${CHECK_PACKAGES[@]}")
  [ "$level" != long ] || packages+=("${SANITIZER_PACKAGES[@]}")
  install_missing "${packages[@]}"
fi
begin_run
step build quick checks "the library and the programs, with warnings as errors" build_product
wait_for_steps || end_run
# From here on, steps that need only the product must not wait for the build of the tests.
! wanted build quick || export DQLITE_IS_BUILT=1

# The queue. The longest steps come first, so that no processor is idle at the end.
step build-tests quick checks "the unit tests and the simulator, with warnings as errors" build_tests
step bare-12 release repeats "the README's commands and the packages on a bare Debian 12" tests/lib/bare_machine.sh bookworm
step bare-13 release repeats "the README's commands and the packages on a bare Debian 13" tests/lib/bare_machine.sh trixie
step kubernetes release tests "the manifests on a real Kubernetes, under load" tests/integration/containers/run kubernetes
step docker release tests "the Dockerfiles and the Compose file on a real Docker" tests/integration/containers/run docker
step setup release tests "dqlite-ctl setup on three machines with a real systemd" tests/integration/setup/run
step vm-systemd release tests "the units and the manual's deployment under a real systemd" tests/vm/run systemd
step vm-power release tests "power cuts on ext4, xfs and btrfs" tests/vm/run power
step reality release repeats "status against reality, under the faults of 48 seeds" \
  with_product env DQLITE_REALITY_SEEDS=48 tests/pytest -s tests/process/single/single_reality_test.py
step address release repeats "unit tests with the address and undefined behavior sanitizers" address
if [ "$level" = long ]; then
  for folder in archive cluster ctl files membership operating processes run security single storage; do
    step "process-$folder" long tests "real processes: tests/process/$folder" with_product process_tests "tests/process/$folder"
  done
else
  step process full tests "real processes: kills, forks, full disks, restores" with_product process_tests tests/process
fi
step thread release repeats "thread sanitizer: ${thread_modules[*]}" thread
step tidy ci checks "clang-tidy" when_idle check_style
step older release tests "the binaries of older releases: their data opens, and they are refused as peers" older_tests
step toolchain release tests "the example with the newest gcc, CMake and OpenSSL, without dpkg" tests/integration/toolchain/run
step versions release repeats "the oldest supported and the newest SQLite" tests/integration/versions/run -n 3
step languages release tests "nodes in PHP, Go, Ruby, Perl, Node.js and Bun; Django and ORMs" with_product tests/integration/languages/run -n 2
step servers release tests "gunicorn, PHP-FPM, Puma and Node.js under load and faults" with_product tests/integration/servers/run
step apps-single release tests "Buildbot under --single, behind HAProxy" with_product tests/integration/applications/run --buildbot
step apps-files release tests "Gitea, MediaWiki, MLflow, Temporal and Mailpit under --single --files" with_product tests/integration/applications/run --files
# These steps need only the product, so they run while the tests are compiled.
step released full tests "what released nodes stored, say and offer to programs" released_tests
step sql quick tests "scripts for the sqlite3 shell" tests/pytest sql-tests/scripts_test.py::test_script -n 3
step sql-settings quick repeats "those scripts in guests and on followers" tests/pytest sql-tests/scripts_test.py::test_other_setting -n 3
step conditions full tests "the consistency conditions of the benchmarks notice planted errors" tests/pytest tests/bench
step clients release tests "Go's driver, dqlite's shell and its benchmark as clients" tests/integration/clients/run --rounds $rounds
step runner quick tests "the queue and the totals of this script" tests/pytest tests/lib
step names quick checks "named tests and files exist; the README lists every page" check_names
step unit quick tests "unit tests" unit
step sim full seeds "whole nodes in virtual time, $sim_seeds seeds" nice -n 5 tests/sim/run --seeds $sim_seeds "${sim_options[@]}"
step mixed-short ci tests "clusters with members of the previous release" mixed_tests
step tutorial ci tests "setup, a failover and the way back, under a real systemd" tests/integration/setup/run --tutorial
step packages release tests "the wheel, the npm package and the .deb, installed" with_product tests/packages/run
step model release checks "the models of the read leases and their planted faults, with spin" check_model
step corpus release checks "the fuzzers' corpus and seeded mutations of it" when_idle tests/fuzz/run --replay
step scripts ci checks "flake8, mypy, shellcheck, ESLint and TypeScript" check_scripts
step portable release checks "no source lacks an include or uses a name that musl lacks" check_portability
step example full checks "examples/cluster.sh, twice in a row" example
step format ci checks "clang-format" check_format
step workflow release checks "actionlint" check_workflow

# A long run has one step at a time, so the order of its own steps does not matter.
step deploy long tests "HAProxy, nginx and Prometheus while the leader is killed" tests/integration/deploy/run
step apps long tests "Gitea, MediaWiki and PowerDNS while the leader is killed; Buildbot and Prefect under --single" tests/integration/applications/run
step loaded long repeats "unit tests, twice, beside two busy processes" unit_under_load
step fuzz long checks "untrusted input, 120 s for each decoder" tests/fuzz/run 120
step alone long checks "each source includes all that it needs" tests/lib/includes.py
step builds long tests "dqlite-run finds SQLite in many builds, and nowhere else" tests/integration/builds/run
step musl long tests "the packages for musl, in programs that use musl" tests/musl/run
for part in {1..6}; do
  step "mutation-$part" long checks "a test notices each planted fault, part $part of 6" tests/mutation/run --part "$part/6"
done

wait  # load would change the counts
step counts quick checks "syncs, messages, instructions of a commit" count_costs
end_run
