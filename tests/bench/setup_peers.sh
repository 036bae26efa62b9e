# Sourced by run.sh and storage.sh after ../lib/setup.sh: installs the other systems, and builds their clients.

install_missing "${BUILD_PACKAGES[@]}" iproute2 util-linux etcd-server libdqlite-dev golang-go golang-github-canonical-go-dqlite-dev \
  golang-etcd-server-dev
build build dqlite measure
gcc -shared -fPIC -O2 -Wall -o "$ROOT/build/nodelay.so" "$ROOT/tests/bench/nodelay.c"
# Debian's packages of Go are a tree of sources and not modules. Its libdqlite needs a linker option that cgo must be
# told to accept.
(cd "$ROOT/tests/bench/peers" &&
  GO111MODULE=off GOPATH=/usr/share/gocode CGO_LDFLAGS_ALLOW='-Wl,-z,now' go build -o "$ROOT/build/peers" .)
