# Sourced after tests/lib/setup.sh: the released commits, and their sources from the repository's history.

mapfile -t RELEASES <"$ROOT/tests/released/commits.txt"  # the oldest first
PREVIOUS_RELEASE=${RELEASES[-1]}

has_commit() {
  git -C "$ROOT" cat-file -e "$1^{commit}" 2>/dev/null
}

# extract_release COMMIT DIRECTORY [another remedy]
extract_release() {
  install_missing git >&2
  has_commit "$1" || git -C "$ROOT" fetch -q --unshallow 2>/dev/null || true
  has_commit "$1" ||
    fail "Cannot get the sources of release $1: this checkout's git history lacks that commit; use a full clone (git fetch --unshallow)${3:+, or $3}"
  mkdir -p "$2"
  git -C "$ROOT" archive "$1" | tar -x -C "$2"
}
