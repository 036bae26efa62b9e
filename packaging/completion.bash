# Bash completion for dqlite-ctl and dqlite-run. It asks the commands for their subcommands and options, and knows only the
# value `off` itself. If it offers nothing, bash completes a file name.
# shellcheck shell=bash

# _dqlite_offer WORDS: offers those of the words that begin with the current one. After `--most=`, that is the `=` itself.
_dqlite_offer() {
  local current=${COMP_WORDS[COMP_CWORD]}
  mapfile -t COMPREPLY < <(compgen -W "$1" -- "${current#=}")
}

# _dqlite_value_of HELP OPTION: prints the name of the option's value, such as FILE, or nothing for a flag.
_dqlite_value_of() {
  [[ $2 =~ ^--[a-z-]+$ ]] && sed -n "s/^  $2 \([^ ][^ ]*\).*/\1/p" <<<"$1"
  return 0
}

# Offers `off` as the value of --files or --forward, and fails elsewhere. It needs a first letter, because it is not the safe choice.
_dqlite_offer_off() {
  local current=${COMP_WORDS[COMP_CWORD]} option=${COMP_WORDS[COMP_CWORD - 1]}
  [[ $option != = ]] || option=${COMP_WORDS[COMP_CWORD - 2]}
  [[ $option =~ ^--(files|forward)$ && -n $current && off == "$current"* ]] || return 1
  COMPREPLY=(off)
  [[ $option != --files ]] || mapfile -t -O 1 COMPREPLY < <(compgen -d -S / -- "$current")
}

_dqlite_ctl() {
  local program=${COMP_WORDS[0]/#\~/$HOME} help word value='' choices i
  local -a arguments=() usage
  COMPREPLY=()
  help=$("$program" --help 2>/dev/null) || return 0
  # Bash splits `--node=db1:9001` into five words.
  for ((i = 1; i < COMP_CWORD; i++)); do
    word=${COMP_WORDS[i]}
    if [[ $word == = ]]; then
      continue
    elif [[ $word == -- && ${arguments[0]:-} == run ]]; then
      [[ $((i + 1)) -lt $COMP_CWORD ]] || mapfile -t COMPREPLY < <(compgen -c -- "${COMP_WORDS[COMP_CWORD]}")
      return 0
    elif [[ $word == : ]]; then
      value=PORT
    elif [[ -n $value ]]; then
      value=''
    elif [[ $word == --* ]]; then
      value=$(_dqlite_value_of "$help" "$word")
    elif [[ $word != help || ${#arguments[@]} -gt 0 ]]; then
      [[ ${#arguments[@]} -gt 0 ]] || help=$("$program" help "$word" 2>/dev/null) || return 0
      arguments+=("$word")
    fi
  done
  if [[ -n $value ]]; then
    _dqlite_offer_off && return 0
    choices=$value
  elif [[ ${COMP_WORDS[COMP_CWORD]} == -* ]]; then
    _dqlite_offer "--help $(sed -n 's/^  \(--[a-z-]*\)\([ [].*\)\{0,1\}$/\1/p' <<<"$help")"
    return 0
  elif [[ ${#arguments[@]} -eq 0 ]]; then
    _dqlite_offer "help $(sed -n '/^Subcommands:/,/^$/s/^  \([a-z]*\) .*/\1/p' <<<"$help")"
    return 0
  else
    # A list of actions continues in the next line after a `|`.
    read -ra usage <<<"$(sed -e '/^usage: .*|$/N' -e 's/\n//' <<<"$help" | sed -n 's/^usage: dqlite-ctl //p')"
    choices=${usage[${#arguments[@]}]:-}
    # In `[list [PATH] | choose]`, each action has arguments of its own.
    if [[ ${usage[*]} == *' | '* ]]; then
      choices=''
      [[ ${#arguments[@]} -gt 1 ]] || choices=$(grep -oE '[a-z][a-z-]*' <<<"${usage[*]:1}" | paste -sd '|')
    fi
  fi
  choices=${choices//[][]/}
  [[ $choices =~ ^[a-z-]+(\|[a-z-]+)+$ ]] && _dqlite_offer "${choices//|/ }"
  return 0
}

_dqlite_run() {
  local program=${COMP_WORDS[0]/#\~/$HOME} i
  COMPREPLY=()
  for ((i = 1; i < COMP_CWORD; i++)); do
    [[ ${COMP_WORDS[i]} == -- ]] || continue
    [[ $((i + 1)) -lt $COMP_CWORD ]] || mapfile -t COMPREPLY < <(compgen -c -- "${COMP_WORDS[COMP_CWORD]}")
    return 0
  done
  _dqlite_offer_off && return 0
  # The refusal of an unknown option lists all options.
  [[ ${COMP_WORDS[COMP_CWORD]} != -* ]] || _dqlite_offer "--help --version $("$program" '--?' 2>&1 | grep -o -- '--[a-z][a-z-]*')"
}

complete -o default -F _dqlite_ctl dqlite-ctl
complete -o default -F _dqlite_run dqlite-run
