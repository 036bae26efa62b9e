# shellcheck shell=bash
# Sourced after tests/lib/setup.sh and packaging/debian/archive.sh: cross-compiles for musl on Debian 12, with conda-forge's zig as
# the compiler, and with libuv, lz4, expat and OpenSSL from Debian's source packages. All of it is kept in build/musl:
#
#   zig/         the compiler, which brings the headers of musl and Linux, and libc++
#   sources/     Debian's source packages; delete build/musl to get newer ones
#   PROCESSOR/   bin/musl-cc and bin/musl-c++, and the static libraries with their headers

MUSL=$ROOT/build/musl
ZIG_VERSION=0.15.2
MUSL_SOURCES=(libuv1 lz4 expat openssl)

# TLS 1.3 with AES-GCM and ChaCha20, and certificates with RSA, ECDSA and EdDSA keys. The security level is Debian's.
OPENSSL_OPTIONS=(no-{shared,module,dso,engine,legacy,deprecated,tests,makedepend,async,autoload-config,ui-console,sock}
  no-{ssl3,tls1,tls1_1,dtls,comp,psk,srp,srtp,nextprotoneg,cmp,cms,ct,ocsp,ts}
  no-{aria,bf,blake2,camellia,cast,cmac,des,dh,dsa,ec2m,gost,idea,md4,mdc2,ocb,rc2,rc4,rdrand,rmd160,scrypt,seed,siphash,siv}
  no-{sm2,sm3,sm4,whirlpool} -DOPENSSL_TLS_SECURITY_LEVEL=2)
LIBRARY_FLAGS=(-O2 -g0 -fPIC -fstack-protector-strong -ffunction-sections -fdata-sections)

# get_musl_toolchain: downloads the compiler and the sources. If they cannot be had here, it prints why and returns 1.
get_musl_toolchain() {
  local output
  if [ ! -e "$MUSL/zig/complete-$ZIG_VERSION" ]; then
    command -v micromamba >/dev/null || { echo "micromamba, which installs the compiler zig, is not here" && return 1; }
    rm -rf "$MUSL"
    output=$(micromamba create --quiet --yes --override-channels --channel conda-forge "zig=$ZIG_VERSION" --prefix "$MUSL/zig" 2>&1) ||
      { echo "micromamba cannot install zig $ZIG_VERSION: $output" && return 1; }
    touch "$MUSL/zig/complete-$ZIG_VERSION"
  fi
  if [ "$(cat "$MUSL/sources/complete" 2>/dev/null)" != "${MUSL_SOURCES[*]}" ]; then
    rm -rf "$MUSL/sources"
    unpack_sources "$MUSL/sources" "${MUSL_SOURCES[@]}" || { echo "apt reaches no source packages of Debian 12" && return 1; }
    echo "${MUSL_SOURCES[*]}" >"$MUSL/sources/complete"
  fi
}

# write_compiler PROCESSOR NAME: zig by itself would turn assertions off with -O2, and its sanitizer on without.
write_compiler() {
  cat >"$MUSL/$1/bin/musl-$2" <<END
#!/bin/sh
export ZIG_GLOBAL_CACHE_DIR="$MUSL/cache" ZIG_LOCAL_CACHE_DIR="$MUSL/cache"
exec "$MUSL/zig/bin/zig" $2 -target $1-linux-musl -dynamic -UNDEBUG -fno-sanitize=undefined "\$@"
END
  chmod +x "$MUSL/$1/bin/musl-$2"
}

# describe_library PROCESSOR NAME VERSION [LIBS]: for pkg-config.
describe_library() {
  printf 'libdir=%s\nName: %s\nDescription: for musl\nVersion: %s\nCflags: -I%s\nLibs: %s\n' "$MUSL/$1/lib" "$2" "$3" "$MUSL/$1/include" "${4:-}" \
    >"$MUSL/$1/lib/pkgconfig/$2.pc"
}

source_version() {
  dpkg-parsechangelog --file "$MUSL/sources/$1/debian/changelog" --show-field Version
}

# compile_expat PROCESSOR: installs the library and its headers. Debian's security patches work only in Debian's own configuration:
# with autotools, the default features and XML_GE.
compile_expat() (
  cp -a "$MUSL/sources/expat/expat" . && cd expat &&
    ./buildconf.sh &&
    ./configure --host="$1-linux-musl" --disable-shared --without-docbook CFLAGS="${LIBRARY_FLAGS[*]} -DXML_GE=1" &&
    make -C lib -j "$(nproc)" libexpat.la &&
    cp lib/.libs/libexpat.a "$MUSL/$1/lib" &&
    cp lib/expat{,_external}.h "$MUSL/$1/include"
)

# compile_libraries PROCESSOR: is run in an empty folder. OpenSSL stores the compiler's command, so that must name no path.
compile_libraries() {
  local processor=$1 prefix=$MUSL/$1 sources=$MUSL/sources name
  export PATH=$prefix/bin:$PATH CC=musl-cc AR=$1-linux-gnu-ar RANLIB=$1-linux-gnu-ranlib
  CFLAGS="${LIBRARY_FLAGS[*]} -ffile-prefix-map=$sources=." cmake -S "$sources/libuv1" -B uv -G Ninja -DLIBUV_BUILD_TESTS=OFF -DBUILD_TESTING=OFF \
    --toolchain "$ROOT/packaging/musl/toolchain.cmake" -DCMAKE_SYSTEM_PROCESSOR="$processor" -DCMAKE_POLICY_VERSION_MINIMUM=3.5 &&
    cmake --build uv --target uv_a &&
    musl-cc "${LIBRARY_FLAGS[@]}" -O3 -c "$sources/lz4/lib/lz4.c" -o lz4.o &&
    "$AR" rcs liblz4.a lz4.o &&
    compile_expat "$processor" &&
    cp -a "$sources/openssl" . &&
    (cd openssl && ./Configure "linux-$processor" --prefix=/usr --openssldir=/etc/ssl "${OPENSSL_OPTIONS[@]}" "${LIBRARY_FLAGS[@]}") &&
    make -C openssl -j "$(nproc)" build_libs &&
    cp uv/libuv_a.a liblz4.a openssl/lib{ssl,crypto}.a "$prefix/lib" &&
    cp -r "$sources"/libuv1/include/* "$sources/lz4/lib/lz4.h" openssl/include/openssl /usr/include/{xxhash,sqlite3,sqlite3ext}.h \
      "$prefix/include" || return 1
  describe_library "$processor" libuv "$(source_version libuv1)" -luv
  describe_library "$processor" liblz4 "$(source_version lz4)" -llz4
  describe_library "$processor" expat "$(source_version expat)" -lexpat
  describe_library "$processor" openssl "$(source_version openssl)" "-lssl -lcrypto"
  for name in libxxhash sqlite3; do  # only their headers are used
    describe_library "$processor" "$name" "$(pkg-config --modversion "$name")"
  done
}

# configure_musl PROCESSOR: builds the libraries unless that was done with this script, and configures build-musl-PROCESSOR.
configure_musl() {
  local processor=$1 prefix=$MUSL/$1 output
  install_missing "binutils-${processor/_/-}-linux-gnu" autoconf automake libtool make perl patchelf
  if ! cmp -s "${BASH_SOURCE[0]}" "$prefix/complete"; then
    rm -rf "$prefix" "$ROOT/build-musl-$processor"
    mkdir -p "$prefix"/{bin,include,lib/pkgconfig,work}
    write_compiler "$processor" cc
    write_compiler "$processor" c++
    output=$(cd "$prefix/work" && compile_libraries "$processor" 2>&1) || fail "$(tail -n 50 <<<"$output")"
    rm -r "$prefix/work"
    cp "${BASH_SOURCE[0]}" "$prefix/complete"
  fi
  configure "build-musl-$processor" --toolchain "$ROOT/packaging/musl/toolchain.cmake" -DCMAKE_SYSTEM_PROCESSOR="$processor" \
    -DBUILD_TESTING=OFF
}

# install_musl PROCESSOR FOLDER: builds the four binaries, and puts them into the folder.
install_musl() {
  local library output
  configure_musl "$1"
  build "build-musl-$1"
  output=$(cmake --install "$ROOT/build-musl-$1" --component binaries --prefix "$2" 2>&1) || fail "$output"
  # musl is in every process that uses it, without being named. If glibc had to find a file libc.so, it would fail before the
  # libraries could report that they were built for musl.
  for library in dqlite.so dqlite-preload.so; do
    patchelf --remove-needed libc.so "$2/$library" || fail "patchelf cannot change $library"
  done
}
