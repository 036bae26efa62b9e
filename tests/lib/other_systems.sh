# shellcheck shell=bash
# Sourced by setup.sh: checks dependencies on systems without apt, by looking for what they provide.

# A comma separates several packages. A dash means that the system has no such package, or needs none.
EQUIVALENTS='
Debian                probe                  dnf                       pacman                      apk
g++                   compiler               gcc-c++,libstdc++-static  gcc                         g++,linux-headers
cmake                 command:cmake          cmake                     cmake                       cmake
ninja-build           command:ninja          ninja-build               ninja                       samurai
pkg-config            command:pkg-config     pkgconf-pkg-config        pkgconf                     pkgconf
libuv1-dev            module:libuv           libuv-devel               libuv                       libuv-dev,libuv-static
liblz4-dev            module:liblz4          lz4-devel                 lz4                         lz4-dev,lz4-static
libexpat1-dev         module:expat           expat-devel               expat                       expat-dev,expat-static
libssl-dev            module:openssl         openssl-devel             openssl                     openssl-dev,openssl-libs-static
zlib1g-dev            optional               -                         -                           -
libzstd-dev           optional               -                         -                           -
libxxhash-dev         module:libxxhash       xxhash-devel              xxhash                      xxhash-dev
libsqlite3-dev        module:sqlite3         sqlite-devel              sqlite                      sqlite-dev
sqlite3               command:sqlite3        sqlite                    sqlite                      sqlite
python3               python:sqlite3         python3                   python                      python3
unicode-data          unicode                unicode-ucd               unicode-character-database  unicode-character-database
util-linux            command:flock          util-linux                util-linux                  util-linux
tmux                  command:tmux           tmux                      tmux                        tmux
libcpputest-dev       module:cpputest        cpputest-devel            cpputest                    cpputest
openssl               command:openssl        openssl                   openssl                     openssl
valgrind              command:valgrind       valgrind                  valgrind                    valgrind
python3-pytest        python:pytest          python3-pytest            python-pytest               py3-pytest
python3-pytest-xdist  python:xdist           python3-pytest-xdist      python-pytest-xdist         py3-pytest-xdist
clang-22              command:clang++        clang                     clang                       clang
clang-format          command:clang-format   clang-tools-extra         clang                       clang-extra-tools
clang-tidy-22         command:clang-tidy     clang-tools-extra         clang                       clang-extra-tools
libclang-rt-22-dev    sanitizers             compiler-rt               compiler-rt                 compiler-rt
llvm-22               command:llvm-nm        llvm                      llvm                        llvm
lld-22                command:ld.lld         lld                       lld                         lld
flake8                command:flake8         python3-flake8            python-flake8               py3-flake8
mypy                  command:mypy           python3-mypy              mypy                        py3-mypy
shellcheck            command:shellcheck     ShellCheck                shellcheck                  shellcheck
musl-dev              optional               -                         -                           -
git                   command:git            git                       git                         git
iproute2              command:tc             iproute,iproute-tc        iproute2                    iproute2
nftables              optional               -                         -                           -
btrfs-progs           command:mkfs.btrfs     btrfs-progs               btrfs-progs                 btrfs-progs
e2fsprogs             command:mkfs.ext4      e2fsprogs                 e2fsprogs                   e2fsprogs
xfsprogs              command:mkfs.xfs       xfsprogs                  xfsprogs                    xfsprogs
systemd               command:systemctl      systemd                   systemd                     -
libedit2              optional               libedit                   libedit                     libedit
libseccomp2           load:libseccomp.so.2   libseccomp                libseccomp                  libseccomp
python3-django        python:django          python3-django            python-django               py3-django
gunicorn              command:gunicorn       python3-gunicorn          gunicorn                    py3-gunicorn
curl                  command:curl           curl                      curl                        curl
tini                  command:tini           tini                      -                           tini
patchelf              command:patchelf       patchelf                  patchelf                    patchelf
'

# is_provided PROBE: true if this machine has what the probe looks for.
is_provided() {
  local name=${1#*:}
  case $1 in
    command:*) PATH=$PATH:/usr/sbin:/sbin command -v "$name" ;;
    module:*) pkg-config --exists "$name" ;;
    python:*) "$PYTHON" -c "import $name" ;;
    load:*) "$PYTHON" -c "import ctypes; ctypes.CDLL('$name')" ;;
    compiler) ${CXX:-c++} --version ;;
    sanitizers) [ -d "$(clang++ -print-resource-dir || echo /nonexistent)/lib" ] ;;
    unicode) [ -f /usr/share/unicode/UnicodeData.txt ] || [ -f /usr/share/unicode/ucd/UnicodeData.txt ] ;;
    optional) true ;;
  esac >/dev/null 2>&1
}

# require_equivalents PACKAGE...: if some of these Debian packages have no equivalent installed, ends the script with one command that
# installs them all. A suite that needs a package outside the table runs only on Debian, and is skipped.
require_equivalents() {
  local column=0 command='' package row name missing=()
  if command -v dnf >/dev/null; then
    column=2 command='dnf install'
  elif command -v pacman >/dev/null; then
    column=3 command='pacman -S --needed'
  elif command -v apk >/dev/null; then
    column=4 command='apk add'
  fi

  for package in "$@"; do
    if [[ $EQUIVALENTS != *$'\n'"$package "* ]]; then
      echo "not checked: this needs Debian's package $package"
      exit 0
    fi
    read -r -a row <<<"$package ${EQUIVALENTS#*$'\n'"$package "}"
    if [ "${row[column]}" = - ] || is_provided "${row[1]}"; then continue; fi
    for name in ${row[column]//,/ }; do
      [[ " ${missing[*]} " == *" $name "* ]] || missing+=("$name")
    done
  done

  [ ${#missing[@]} -gt 0 ] || return 0
  [ -n "$command" ] || fail "Dependencies are missing; install the equivalents of these Debian packages: ${missing[*]}"
  [ "$EUID" -eq 0 ] || command="sudo $command"
  fail "Dependencies are missing; install them with:"$'\n'"  $command ${missing[*]}"
}
