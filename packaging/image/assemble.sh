#!/bin/bash
# Lays out the files of the container image for /usr/local; see ../README.md. Needs Debian, gcc, libsqlite3-dev and patchelf.
#
#   packaging/image/assemble.sh BINARIES FOLDER      BINARIES has both commands and both libraries; FOLDER is created
set -eu -o pipefail
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
binaries=${1:?usage: assemble.sh BINARIES FOLDER}
image=${2:?usage: assemble.sh BINARIES FOLDER}

GLIBC=lib/dqlite-glibc
DOCUMENTS=share/doc/sqlite-quorum

system_library() {
  realpath -e "$(gcc -print-file-name="$1")"
}

compile() {
  gcc -O2 -s -Wall -Wextra -fstack-protector-strong -D_FORTIFY_SOURCE=2 -Wl,-z,relro,-z,now "$@"
}

install -d "$image"/{bin,libexec,$GLIBC,$DOCUMENTS}
install -s -t "$image/lib" "$binaries"/{dqlite-run,dqlite-ctl,dqlite.so,dqlite-preload.so}

# The commands use this SQLite if the image has none.
install -m 644 "$(system_library libsqlite3.so.0)" "$image/lib/dqlite-sqlite.so"

# libc.so.6 itself looks up names in files and in DNS. Older images name the service `compat` for their users.
loader=$(basename "$(patchelf --print-interpreter "$image/lib/dqlite-run")")
for library in "$loader" libc.so.6 libm.so.6 libdl.so.2 libpthread.so.0 libnss_compat.so.2; do
  install "$(system_library "$library")" "$image/$GLIBC/$library"
done
ln -s ../dqlite-sqlite.so "$image/$GLIBC/libsqlite3.so.0"
compile -shared -fPIC "$here/restore_preload.c" -o "$image/$GLIBC/restore-preload.so"

for command in dqlite-run dqlite-ctl; do
  compile -static-pie -DCOMMAND="\"$command\"" "$here/start.c" -o "$image/bin/$command"

  # The image's libraries may be for musl, so this copy must find none of them. Unlike RUNPATH, RPATH precedes LD_LIBRARY_PATH,
  # and also applies to the libraries that the command loads.
  copy=$image/libexec/$command/$command
  install -D "$image/lib/$command" "$copy"
  patchelf --set-interpreter "/usr/local/$GLIBC/$loader" "$copy"
  patchelf --force-rpath --set-rpath "/usr/local/$GLIBC" "$copy"
  patchelf --no-default-lib "$copy"
  patchelf --add-needed restore-preload.so "$copy"
  ln -s ../../lib/{dqlite.so,dqlite-preload.so} "$image/libexec/$command"
done

# dqlite-ctl starts the dqlite-run that is beside it, and LD_PRELOAD must then be hidden again.
ln -s ../../bin/dqlite-run "$image/libexec/dqlite-ctl"
compile "$here/check_glibc.c" -Wl,--no-as-needed -l:libm.so.6 -l:libdl.so.2 -l:libpthread.so.0 -o "$image/libexec/dqlite-check-glibc"

install -m 644 -t "$image/$DOCUMENTS" "$here"/../{../LICENSE,NOTICES} /usr/share/common-licenses/LGPL-2.1
install -m 644 /usr/share/doc/libc6-dev/copyright "$image/$DOCUMENTS/glibc-copyright"
sed "s/@GLIBC@/$(dpkg-query --show --showformat '${source:Version}' "libc6:$(dpkg --print-architecture)")/" "$here/NOTICES" \
  >>"$image/$DOCUMENTS/NOTICES"
