# Sourced by tests/run.sh: chooses its steps, runs them, and reports their results.
#
# A step leaves what it printed in $LOGS/NAME.log, and its result in $LOGS/NAME.result: the level of the run, its exit status, and
# the numbers of tests that passed and failed. A resumed run reads the results of the run before it.

LOGS=$ROOT/build/test-logs
declare -A RANK=([quick]=0 [full]=1 [ci]=2 [long]=3)
level=full only=() is_resumed='' is_listing=''
lanes=()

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
  STEPS_RUN=$(mktemp)
  trap 'rm -f "$STEPS_RUN"' EXIT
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

# step NAME LEVEL TITLE COMMAND...: runs the command in the root folder. It counts as one test, or as the numbers of its own last
# line 'N passed, N failed'. A step whose first line begins with 'not checked' is skipped.
step() {
  local name=$1 title=$3 log=$LOGS/$1.log code good=1 bad=0 result=ok elapsed user system TIMEFORMAT='%0R %0U %0S'
  wanted "$name" "$2" || return 0
  if [ -n "$is_listing" ]; then
    printf '%-12s %-6s %s\n' "$name" "$2" "$title"
    return
  fi
  echo "$name" >>"$STEPS_RUN"
  if [ -n "$is_resumed" ] && grep -qs "^$level 0 " "$LOGS/$name.result"; then
    printf '%-12s %-67s passed before\n' "$name" "$title"
    return
  fi
  echo "$level 1 0 1" >"$LOGS/$name.result"  # in case it is interrupted
  { time { (cd "$ROOT" && "${@:4}") >"$log" 2>&1 </dev/null; }; } 2>"$LOGS/$name.time"
  code=$?
  read -r elapsed user system < <(tail -n 1 "$LOGS/$name.time")
  if [[ $(tail -n 1 "$log") =~ ^([0-9]+)\ passed,\ ([0-9]+)\ failed$ ]]; then
    good=${BASH_REMATCH[1]} bad=${BASH_REMATCH[2]}
  fi
  if [ $code -ne 0 ]; then
    result=FAILED
    [ "$bad" -gt 0 ] || { bad=1 && [ "$good" -gt 1 ] || good=0; }
  elif [[ $(head -n 1 "$log") == "not checked"* ]]; then
    good=0 result=skipped
  fi
  echo "$level $code $good $bad" >"$LOGS/$name.result"
  printf '%-12s %-67s %-7s %7d s %7d s\n' "$name" "$title" "$result" "$elapsed" $((user + system))
  return $code
}

# lane FUNCTION: runs the steps of that function beside those of other lanes. In a long run each step needs the machine to itself.
lane() {
  if [ "$level" = long ] || [ -n "$is_listing" ]; then
    "$1"
  else
    "$1" &
    lanes+=($!)
  fi
}

# when_idle COMMAND...: runs the command only while no other program needs the processor. It is for work that only computes: the
# nodes of a test would lose their elections.
when_idle() (
  renice -n 19 "$BASHPID" >/dev/null
  chrt --idle --pid 0 "$BASHPID" 2>/dev/null
  "$@"
)

# Waits for all lanes, prints the failures and the totals, and exits.
end_run() {
  local name code good bad passed=0 failed=0 failed_steps=()
  [ -z "$is_listing" ] || exit 0
  [ ${#lanes[@]} -eq 0 ] || wait "${lanes[@]}"
  [ -s "$STEPS_RUN" ] || fail "No step is called ${only[*]}. tests/run.sh --long --list shows the names."
  while read -r name; do
    read -r _ code good bad <"$LOGS/$name.result"
    passed=$((passed + good)) failed=$((failed + bad))
    [ "$code" -eq 0 ] || failed_steps+=("$name")
  done <"$STEPS_RUN"
  for name in "${failed_steps[@]}"; do
    echo "failed in $name (${LOGS#"$ROOT"/}/$name.log):"
    "$ROOT/tests/lib/failures.py" "$LOGS/$name.log" $((120 / ${#failed_steps[@]}))
  done
  echo "in $SECONDS s"
  echo "$passed passed, $failed failed"
  exit $((failed > 0))
}
