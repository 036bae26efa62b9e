#!/bin/sh
# Makes libsqlite-quorum.a: one object that contains the extension and its libraries, and in which only two symbols are global.
# If the toolchain cannot do that, it prints one line and succeeds, because the other results of the build are still usable.
#
#   CXX=... NM=... OBJCOPY=... AR=... archive.sh ARCHIVE WORK_FOLDER INPUT...
set -u
archive=$1 folder=$2
shift 2
object=$folder/sqlite_quorum.o
export LC_ALL=C

# The program's linker would merge a COMDAT group with the program's group of the same name, so the groups are dissolved.
# libgcc's unwinder is not included: a static program tells only its own unwinder where the tables for exceptions are.
# A libstdc++ for an old glibc has weak references to the C library, for which a static link would take no object from libc.a.
link_partially() {
  printf '__asm__(".globl %s");\n' __cxa_thread_atexit_impl __pthread_key_create pthread_detach getentropy |
    "$CXX" -c -x c - -o "$folder/strong_references.o" || return
  "$CXX" -r -nostdlib -fuse-ld=bfd -o "$object" -Wl,--force-group-allocation,-d,--build-id=none,--wrap=pthread_create \
    -Wl,--undefined=__cxa_pure_virtual "$folder/strong_references.o" -Wl,--start-group "$@" -l:libstdc++.a -lgcc -Wl,--end-group
}

# objcopy makes GNU's unique symbols local only after they have become weak.
# The constructors get a priority, so that those of the program may call the library.
hide_symbols() {
  "$NM" --portability --defined-only "$object" | awk '$2 == "u" { print $1 }' >"$folder/unique.txt" &&
    { [ ! -s "$folder/unique.txt" ] || "$OBJCOPY" --weaken-symbols="$folder/unique.txt" "$object"; } &&
    "$OBJCOPY" --keep-global-symbol=dqlite_register --keep-global-symbol=sqlite3_dqlite_init --strip-unneeded \
      --rename-section .init_array=.init_array.00100 "$object"
}

# Prints the symbols that the object would share with the program's C++ code or libraries, and any weak reference to a thread function.
shared_symbols() {
  "$NM" --portability --extern-only "$object" | awk '$2 !~ /^[Uvw]$/ || ($2 == "U" && $1 ~ /^_Z/) || ($2 == "w" && $1 ~ /pthread_/) { print $1 }'
}

check_symbols() {
  found=$(shared_symbols | tr '\n' ' ')
  [ "$found" != "dqlite_register sqlite3_dqlite_init " ] || return 0
  echo "expected only the two entry points, but found these symbols: $found"
  return 1
}

rm -f "$archive"
if ! { link_partially "$@" && hide_symbols && check_symbols && "$AR" rcsD "$archive" "$object"; } >"$folder/archive.log" 2>&1; then
  rm -f "$archive"
  echo "libsqlite-quorum.a is skipped: the toolchain cannot make it (see $folder/archive.log); programs can load dqlite.so instead"
fi
rm -f "$object"
