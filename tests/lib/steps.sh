# Sourced by tests/run.sh: chooses its steps, runs them, and reports their results.
#
# A step leaves what it printed in $LOGS/NAME.log, and its result in $LOGS/NAME.result: the level of the run, its exit status, and
# the numbers of cases that passed, failed and were skipped. A resumed run reads the results of the run before it.

LOGS=$ROOT/build/test-logs
declare -A RANK=([quick]=0 [full]=1 [ci]=2 [release]=3 [long]=4)
declare -A kind_of=()  # by the name of a step
level=full only=() is_resumed='' is_listing=''
started=()

# wanted NAME LEVEL: true if the step is part of this run. LEVEL is that of the shortest run that has it.
wanted() {
  if [ ${#only[@]} -gt 0 ]; then
    [[ " ${only[*]} " == *" $1 "* || " ${only[*]} " == *" ${1%-*} "* ]]
  else
    [ "${RANK[$2]}" -le "${RANK[$level]}" ]
  fi
}

begin_run() {
  mkdir -p "$LOGS"
  # Otherwise the results of an earlier run would count.
  [ -n "$is_listing" ] || [ -w "$LOGS" ] || fail "cannot write to $LOGS; run the tests as its owner"
  # Three steps keep all processors busy, because each runs several jobs. In a long run each step needs the machine to itself.
  max_running=3
  [ "$level" != long ] || max_running=1
  # Background shells ignore the interrupt key, and so do their programs.
  trap 'end_descendants $$; exit 130' INT TERM
  [ -n "$is_resumed$is_listing" ] || [ ${#only[@]} -gt 0 ] || rm -f "$LOGS"/*.result
  [ -n "$is_listing" ] || printf '%-88s %9s %9s\n' '' elapsed processor
}

end_descendants() {
  local children child
  children=$(cat /proc/"$1"/task/*/children 2>/dev/null)
  [ "$1" = $$ ] || kill "$1" 2>/dev/null
  for child in $children; do end_descendants "$child"; done
}

# step NAME LEVEL KIND TITLE COMMAND...: waits until another step may run, and starts the command in the root folder.
# KIND says what the step's cases are: tests, repeats (of tests that another step counts), seeds or checks.
step() {
  local name=$1 title=$4
  wanted "$name" "$2" || return 0
  if [ -n "$is_listing" ]; then
    printf '%-12s %-7s %s\n' "$name" "$2" "$title"
    return
  fi

  started+=("$name")
  kind_of[$name]=$3
  if [ -n "$is_resumed" ] && grep -qs "^$level 0 " "$LOGS/$name.result"; then
    printf '%-12s %-67s passed before\n' "$name" "$title"
    return
  fi

  while [ "$(jobs -pr | wc -l)" -ge $max_running ]; do wait -n; done
  echo "$level 1 0 1 0" >"$LOGS/$name.result"  # in case it is interrupted
  run_step "$name" "$title" "${@:5}" &
}

# number_before WORD LINE: prints the N of 'N WORD' in the line, or 0.
number_before() {
  [[ $2 =~ ([0-9]+)\ $1 ]]
  echo "${BASH_REMATCH[1]:-0}"
}

# run_step NAME TITLE COMMAND...: the command's last line has its numbers, as pytest prints them or as 'N passed, N failed'.
# Otherwise it counts as one case, which is skipped if its last line begins with 'not checked'.
run_step() {
  local name=$1 title=$2 log=$LOGS/$1.log code last good=0 bad=0 skipped=0 result=ok elapsed user system TIMEFORMAT='%0R %0U %0S'
  export PYTEST_ADDOPTS="${PYTEST_ADDOPTS:-} --junitxml=\"$LOGS/$name.xml\""
  { time { (cd "$ROOT" && "${@:3}") >"$log" 2>&1 </dev/null; }; } 2>"$LOGS/$name.time"
  code=$?
  read -r elapsed user system < <(tail -n 1 "$LOGS/$name.time")

  last=$(tail -n 1 "$log")
  if [[ $last =~ [0-9]\ (passed|failed|skipped) ]]; then
    good=$(number_before passed "$last")
    bad=$(($(number_before failed "$last") + $(number_before error "$last")))
    skipped=$(number_before skipped "$last")
  elif [[ $last == "not checked"* ]]; then
    skipped=1
  elif [ $code -eq 0 ]; then
    good=1
  fi

  if [ $code -ne 0 ] || [ $bad -gt 0 ]; then
    result=FAILED code=1 bad=$((bad > 0 ? bad : 1))
  elif [ "$good" -eq 0 ]; then
    result=skipped
  fi
  echo "$level $code $good $bad $skipped" >"$LOGS/$name.result"
  printf '%-12s %-67s %-7s %7d s %7d s\n' "$name" "$title" "$result" "$elapsed" $((user + system))
}

# Waits for all steps that were started. Returns true if none has failed.
wait_for_steps() {
  local name
  wait
  for name in "${started[@]}"; do
    grep -q "^$level 0 " "$LOGS/$name.result" || return 1
  done
}

# when_idle COMMAND...: runs the command only while no other program needs the processor. It is for work that only computes: the
# nodes of a test would lose their elections. On a busy machine it may never end, so the default run does not use it.
when_idle() (
  renice -n 19 "$BASHPID" >/dev/null
  chrt --idle --pid 0 "$BASHPID" 2>/dev/null
  GLIBC_TUNABLES=glibc.malloc.hugetlb=1 "$@"  # with huge pages, clang needs about 15 % less time
)

# Waits for all steps, prints the failures and the totals, and exits. Only tests count as passed, but any case counts as failed.
end_run() {
  local name kind code good bad omitted failed=0 skipped=0 failed_steps=()
  local -A passed=([tests]=0 [repeats]=0 [seeds]=0 [checks]=0)
  [ -z "$is_listing" ] || exit 0
  wait
  [ ${#started[@]} -gt 0 ] || fail "No step is called ${only[*]}. tests/run.sh --long --list shows the names."

  for name in "${started[@]}"; do
    read -r _ code good bad omitted <"$LOGS/$name.result"
    kind=${kind_of[$name]}
    passed[$kind]=$((${passed[$kind]} + good))
    failed=$((failed + bad)) skipped=$((skipped + omitted))
    [ "$code" -eq 0 ] || failed_steps+=("$name")
  done

  for name in "${failed_steps[@]}"; do
    echo "failed in $name (${LOGS#"$ROOT"/}/$name.log):"
    "$ROOT/tests/lib/failures.py" "$LOGS/$name.log" $((120 / ${#failed_steps[@]}))
  done
  echo "in $SECONDS s; not in the total: ${passed[repeats]} repeats, ${passed[seeds]} seeds, ${passed[checks]} checks, $skipped skipped"
  echo "${passed[tests]} passed, $failed failed"
  exit $((failed > 0))
}
