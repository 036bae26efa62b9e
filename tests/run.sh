#!/bin/bash
# Runs every test; installs what is missing and builds first. The last line is 'N passed, N failed'.
#
#   tests/run.sh                all of it
#   tests/run.sh --quick        the build, the unit tests and the scripts for the sqlite3 shell
#   tests/run.sh --long         the same with many more rounds of the tests that crash processes, and many more seeds of
#                               the simulation, and with planted faults (tests/mutation): some three hours on two cores
#   tests/run.sh --only NAME    one step (may be given again): see the list at the end of this file
#
# One line per step; what a step printed is in build/test-logs/NAME.log, and is shown if the step fails. The failed
# tests of all steps are named once more at the end.
set -u
source "$(dirname "${BASH_SOURCE[0]}")/lib/setup.sh"

only=()
length=normal
while [ $# -gt 0 ]; do
  case $1 in
    --quick) length=quick ;;
    --long) length=long ;;
    --only) only+=("${2:?--only needs a name}") && shift ;;
    *) fail "unknown option $1: --quick, --long or --only NAME" ;;
  esac
  shift
done

LOGS=$ROOT/build/test-logs
passed=0
failed=0

# wanted NAME KIND: is this step to be run? KIND: the shortest run that it belongs to (quick, full or long).
wanted() {
  if [ ${#only[@]} -gt 0 ]; then
    [[ " ${only[*]} " == *" $1 "* ]]
  else
    case $length in
      quick) [ "$2" = quick ] ;;
      normal) [ "$2" != long ] ;;
      long) true ;;
    esac
  fi
}

# step NAME QUICK TITLE COMMAND...: runs the command in the root folder. It counts as one test, or as the
# numbers of its own last line 'N passed, N failed'.
step() {
  local name=$1 quick=$2 title=$3 log=$LOGS/$1.log start=$SECONDS code good=1 bad=0 result=ok
  shift 3
  wanted "$name" "$quick" || return 0
  steps_run+=("$name")
  printf '%-8s %-64s ' "$name" "$title"
  (cd "$ROOT" && "$@") >"$log" 2>&1 </dev/null
  code=$?
  if [[ $(tail -n 1 "$log") =~ ^([0-9]+)\ passed,\ ([0-9]+)\ failed$ ]]; then
    good=${BASH_REMATCH[1]} bad=${BASH_REMATCH[2]}
  fi
  if [ $code -ne 0 ]; then
    result=FAILED
    failed_steps+=("$name")
    [ "$bad" -gt 0 ] || { bad=1 && [ "$good" -gt 1 ] || good=0; }
  fi
  [[ $(head -n 1 "$log") != "not checked"* ]] || { good=0 && result=skipped; }
  passed=$((passed + good)) failed=$((failed + bad))
  printf '%-7s %4d s\n' "$result" $((SECONDS - start))
  [ $code -eq 0 ] || sed 's/^/    /' "$log" | tail -n 200
}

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

# -Wthread-safety checks only the mutexes of codec/base/mutex.h, so the product has no others.
check_names() {
  tests/lib/scenarios.py && tests/lib/references.py && tests/lib/layers.py && tests/lib/message_texts.py && tests/mutation/run --check &&
    ! grep -rnE 'std::[a-z_]*mutex' codec raft vfs extension --exclude=mutex.h
}

# Python and shell: the examples are type-checked, too. prologue.py is the beginning of programs that tests put together.
check_scripts() {
  { find . -path './build*' -prune -o -name '*.py' -print && files_with '^#!.*python'; } | sort -u |
    xargs flake8 --max-line-length 160 --per-file-ignores "tests/process/support/prologue.py:E,F" &&
    mypy --cache-dir build/mypy --ignore-missing-imports examples/*.py tests/lib/references.py tests/lib/layers.py tests/lib/message_texts.py &&
    mypy --cache-dir build/mypy --strict packaging/python/build_wheel.py packaging/python/sqlite_quorum &&
    files_with '^#!(/usr)?/bin/(env )?(ba)?sh' | xargs shellcheck -S warning -x
}

# All sources of a part as one, so that what they include is analysed once; this also shows that they compile as one. Tests have
# a shorter list of checks, which their folder's own file names: the sources that are compiled as one lie elsewhere.
check_style() {
  local sources tests="^$ROOT/(build-tidy/)?tests/" code=0
  configure build-tidy -DCMAKE_UNITY_BUILD_BATCH_SIZE=0  # for the commands; nothing is built there
  sources=$(sed -n 's/^ *"file": "\(.*\)",*$/\1/p' build-tidy/compile_commands.json)
  grep -vE "$tests" <<<"$sources" | xargs -n 1 -P "$(nproc)" clang-tidy --quiet -p build-tidy || code=1
  grep -E "$tests" <<<"$sources" |
    xargs -n 1 -P "$(nproc)" clang-tidy --quiet --config-file=tests/.clang-tidy -p build-tidy || code=1
  return $code
}

# The sources of each part as one, whatever number of them the builds put together. Quicker than check_style.
check_together() {
  configure build-together -DCMAKE_CXX_COMPILER=clang++ -DCMAKE_UNITY_BUILD_BATCH_SIZE=0
  tests/lib/together.py build-together
}

build_with() {
  local directory=$1
  shift
  configure "$directory" "$@" && build "$directory"
}

# unit_tests DIRECTORY [ctest argument...]: the programs by ctest, their cases counted.
unit_tests() {
  local directory=$1 output code
  shift
  # One more than there are processors: two of the long ones mostly wait, for disks and for elections.
  output=$(ctest --test-dir "$directory" --verbose --no-tests=error --timeout 2400 -j "$(($(nproc) + 1))" "$@")
  code=$?
  echo "$output"
  # CppUTest ends with 'OK (12 tests, ...)' or 'Errors (3 failures, 12 tests, ...)'; a program that died with neither.
  echo "$output" | awk -v died="$code" '
    match($0, /OK \([0-9]+ tests/) { split(substr($0, RSTART + 4), part, " "); good += part[1]; next }
    match($0, /Errors \([0-9]+ failures, [0-9]+ tests/) {
      split(substr($0, RSTART + 8), part, " "); bad += part[1]; good += part[3] - part[1]
    }
    END { if (died && !bad) bad = 1; printf "%d passed, %d failed\n", good, bad }'
  return $code
}

# Errors here alone: a compiler that is newer than ours must not stop a user's build.
WARNINGS=-DCMAKE_COMPILE_WARNING_AS_ERROR=ON
# Nobody waits for one changed file here, and the more are compiled as one, the less all of them take.
LARGE_UNITS=(-DCMAKE_UNITY_BUILD_BATCH_SIZE=24 "$WARNINGS")

# With clang, which is twice as quick at it as gcc, and sees -Wthread-safety and its other warnings on every target.
# Sanitizers do not need all that -O2 and full debug information cost; stacks keep their lines.
SANITIZER_FLAGS=(-DCMAKE_CXX_COMPILER=clang++ -DCMAKE_BUILD_TYPE=Sanitizer "-DCMAKE_CXX_FLAGS_SANITIZER=-O1 -g1"
  "${LARGE_UNITS[@]}")

# A folder of its own: where gcc built before, CMake changes the compiler and forgets all other options.
build_address() {
  build_with build-address-clang -DDQLITE_SANITIZE=address "${SANITIZER_FLAGS[@]}"
}

build_thread() {
  configure build-thread -DDQLITE_SANITIZE=thread "${SANITIZER_FLAGS[@]}" && build build-thread "${thread_modules[@]/#/test_}"
}

# begin WORK COMMAND...: runs the command in the background, for `finish`.
declare -A works
begin() {
  local work=$1
  shift
  rm -f "$LOGS/$work.code"
  (
    (cd "$ROOT" && "$@")
    echo $? >"$LOGS/$work.code"
  ) >"$LOGS/$work.log" 2>&1 </dev/null &
  works[$work]=$!
}

# finish WORK: waits for that work, prints what it printed, and fails if it failed.
finish() {
  # A step is a shell of its own, and `wait` knows only the children of the first.
  tail --pid="${works[$1]}" -f /dev/null
  cat "$LOGS/$1.log"
  [ "$(cat "$LOGS/$1.code")" = 0 ]
}

# when_idle PROCESS COMMAND...: runs the command at the lowest priority, after the end of that process if there is one.
when_idle() {
  renice -n 19 "$BASHPID" >/dev/null
  chrt --idle --pid 0 "$BASHPID" 2>/dev/null  # any thread of a test that wakes up gets the processor at once
  [ -z "$1" ] || tail --pid="$1" -f /dev/null
  "${@:2}"
}

# ahead NAME KIND COMMAND...: begins the work NAME-ahead for that step, at the lowest priority, beside the steps before it,
# which mostly wait; one piece of work after the other. Only for what computes: a test's nodes would lose their elections.
newest_work=
ahead() {
  wanted "$1" "$2" || return 0
  begin "$1-ahead" when_idle "$newest_work" "${@:3}"
  newest_work=${works[$1-ahead]}
}

# beside NAME KIND COMMAND...: begins the work NAME-beside for that step, beside the steps before it. For tests that mostly
# wait. Never two runs of the unit tests at once: one could take the port of a node that the other restarts.
beside() {
  ! wanted "$1" "$2" || begin "$1-beside" "${@:3}"
}

address_tests() {
  finish address-ahead && DQLITE_SEEDS=$sanitized_seeds DQLITE_SKIP=$slow_for_address unit_tests build-address-clang
}

thread_tests() {
  local names
  names=$(IFS='|' && echo "${thread_modules[*]}")
  finish thread-ahead && DQLITE_SKIP=$slow_for_thread TSAN_OPTIONS=halt_on_error=1 unit_tests build-thread -R "^($names)\$"
}

# The long run builds the releases, too, for clusters of two versions and to compare their costs.
build_releases() {
  local states
  [ "$length" = long ] || return 0
  for states in tests/released/*/states.json; do
    tests/released/build "$(basename "$(dirname "$states")")" || return 1
  done
}

count_costs() {
  install_missing valgrind && build build dqlite measure test_vfs && build_releases && tests/bench/counts.py
}

released_tests() {
  build_releases && tests/process/run.py --folder tests/released
}

example() {
  examples/cluster.sh && examples/cluster.sh
}

mkdir -p "$LOGS"
start=$SECONDS
steps_run=()
failed_steps=()
install_missing "${BUILD_PACKAGES[@]}"
for name in format scripts address thread tidy alone together fuzz; do
  ! wanted "$name" full || install_missing "${CHECK_PACKAGES[@]}"
done
! wanted process full || install_missing iproute2 btrfs-progs systemd libseccomp2 python3-django  # the tests' own networks, file systems and filters
! wanted mutation long || install_missing git

# Rounds of the tests that kill processes; seeds of the simulation, which a sanitizer makes twenty times slower.
rounds=10 sanitized_seeds=100 sim_seeds=600 fuzz_seconds=10
export DQLITE_SEEDS=600
[ "$length" = long ] && rounds=200 sanitized_seeds=5000 DQLITE_SEEDS=100000 sim_seeds=30000 fuzz_seconds=120
[ "$length" = long ] && export DQLITE_LONG=1 DQLITE_DEFERRED_SEEDS=200
# Only the long run has these under the sanitizers; `unit` has them always. They move hundreds of megabytes, repeat one path
# many times, or have nothing to do with threads.
slow_for_address="LargeCheckpoint SimSeeds.every_seed_is_safe_and_then_live_and_everything_happens"
slow_for_thread="LargeCheckpoint MachineCrash Differential"
thread_modules=(vfs raft)
[ "$length" = long ] && slow_for_address='' slow_for_thread='' thread_modules+=(extension)

step build   quick "build with gcc, warnings are errors"                       build_with build "$WARNINGS"
step counts  quick "syncs, messages, instructions of a commit"                 count_costs
ahead thread  full build_thread
ahead address full build_address
ahead tidy    full check_style
ahead alone   long tests/lib/includes.py
beside unit  quick unit_tests build
step names   quick "tests, hazards and files that are named exist"             check_names
step sql     quick "scripts for the sqlite3 shell"                             sql-tests/run.py
step format  full  "clang-format"                                              check_format
step scripts full  "flake8, mypy and shellcheck"                                check_scripts
step example full  "examples/cluster.sh, twice in a row"                       example
step unit    quick "unit tests"                                                finish unit-beside
step process full  "real processes: kill -9, fork, hand-over, the library"      tests/process/run.py --rounds $rounds --jobs 3
step released full "what released nodes stored, say and offer to programs"      released_tests
beside thread full thread_tests
step clients full  "Go's driver, dqlite's shell and its benchmark as clients"     tests/integration/clients/run --rounds $rounds
step languages full "nodes in PHP, Go, Ruby, Perl, Node.js and Bun"            tests/integration/languages/run --jobs 2
step packages full "the wheel, the npm package and the .deb, installed"        tests/packages/run
step thread  full  "thread sanitizer: ${thread_modules[*]}"                     finish thread-beside
step servers full  "gunicorn, PHP-FPM, Puma and Node.js under load and faults" tests/integration/servers/run
step deploy  full  "HAProxy, nginx and Prometheus while the leader is killed"  tests/integration/deploy/run
step apps    long  "Gitea, MediaWiki and PowerDNS while the leader is killed"  tests/integration/applications/run
step address full  "build with clang; unit tests, address and undefined sanitizers" address_tests
step sim     full  "whole nodes in virtual time, $sim_seeds seeds"              tests/sim/run --seeds $sim_seeds
step tidy    full  "clang-tidy"                                                finish tidy-ahead
step alone   long  "each source includes all that it needs"                    finish alone-ahead
step together long "all sources of a part compile as one"                       check_together
step fuzz    full  "unauthenticated input, $fuzz_seconds s for each decoder"     tests/fuzz/run $fuzz_seconds
step builds  long  "dqlite-run finds SQLite in many builds, and nowhere else"    tests/integration/builds/run
step musl    long  "the packages for musl, in programs that use musl"            tests/musl/run
step bare    long  "both commands on a machine with nothing"                    tests/lib/bare_machine.sh
step mutation long "faults planted in Raft's sources are noticed by a test"    tests/mutation/run

[ ${#steps_run[@]} -gt 0 ] || fail "no step is called ${only[*]}"
for name in "${failed_steps[@]}"; do
  echo "failed in $name:"
  "$ROOT/tests/lib/failures.py" "$LOGS/$name.log" $((90 / ${#failed_steps[@]}))
done
echo "in $((SECONDS - start)) s"
echo "$passed passed, $failed failed"
[ $failed -eq 0 ]
