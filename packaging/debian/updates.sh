# shellcheck shell=bash
# Compares the libraries that are linked into the extension with the newest versions in apt's lists. Each function prints one line for
# each outdated library, with the remedy.

# Each development package, and its source package.
LINKED_PACKAGES=(libssl-dev:openssl libexpat1-dev:expat libuv1-dev:libuv1 liblz4-dev:lz4)

# report_if_outdated PACKAGE VERSION PLACE REMEDY: a rebuild by Debian, whose version ends with +bN, has no other source.
report_if_outdated() {
  local newest
  newest=$(LC_ALL=C apt-cache policy "$1" | sed -n 's/^ *Candidate: \([0-9].*\)/\1/p')
  if [ -n "$2" ] && dpkg --compare-versions "$2" lt "${newest%+b[0-9]*}"; then
    echo "  Debian has $1 $newest, and $3 has $2: $4"
  fi
}

outdated_installed() {
  local package
  for package in "${LINKED_PACKAGES[@]%:*}"; do
    report_if_outdated "$package" "$(dpkg-query -W -f='${Version}\n' "$package" 2>/dev/null | sed -n 1p)" "this machine" \
      "run 'sudo apt-get install $package'"
  done
}

# outdated_in_sysroot BUILD_FOLDER: prints nothing for a folder without a sysroot.
outdated_in_sysroot() {
  local package versions=$1/sysroot/versions.txt
  [ -f "$versions" ] || return 0
  for package in "${LINKED_PACKAGES[@]%:*}"; do
    report_if_outdated "$package" "$(sed -n "s/^$package //p" "$versions")" "$1" "delete that folder"
  done
}

# outdated_sources MUSL_FOLDER
outdated_sources() {
  local pair changelog
  for pair in "${LINKED_PACKAGES[@]}"; do
    changelog=$1/sources/${pair#*:}/debian/changelog
    report_if_outdated "${pair%:*}" "$(dpkg-parsechangelog --file "$changelog" --show-field Version)" "$1" "delete that folder"
  done
}
