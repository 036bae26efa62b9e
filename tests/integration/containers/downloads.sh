# shellcheck shell=bash
# Sourced by `run`: gets all that needs a network, and keeps it in build/containers. No registry of images is used.

WORK=$ROOT/build/containers

# Docker is that of Debian 13, because Debian 12 lacks `docker compose`.
get_docker() {
  local root=$WORK/engine/root
  unpack build/containers/runtime containerd runc containernetworking-plugins
  [ ! -e "$WORK/engine/bin/dockerd" ] || return 0
  unpack_packages "$root" trixie "$(dpkg --print-architecture)" docker{.io,-cli,-buildx,-compose} || fail "apt reaches no archive of Debian 13"
  install -D -t "$WORK/engine/bin" "$root"/usr/{bin/docker,libexec/docker/cli-plugins/*,sbin/docker-proxy,sbin/dockerd}
  rm -r "$root"
}

get_kubernetes() {
  [ ! -e "$WORK/kubernetes/complete" ] || return 0
  rm -rf "$WORK/kubernetes"
  quietly micromamba create --yes --override-channels --channel conda-forge --prefix "$WORK/kubernetes" \
    kubernetes-{server,node,client}=1.34 etcd coredns
  touch "$WORK/kubernetes/complete"
}

# A minimal Debian 12, which takes the place of debian:12-slim.
get_base_image() {
  [ ! -e "$WORK/debian.tar" ] || return 0
  rm -rf "$WORK/debian"
  quietly "$ROOT/tests/lib/debian_root.sh" make "$WORK/debian" bookworm
  echo force-unsafe-io >"$WORK/debian/etc/dpkg/dpkg.cfg.d/no-fsync"
  tar -C "$WORK/debian" --exclude={./var/cache/apt/'*',./var/lib/apt/lists/'*',./usr/share/{doc,locale}} -cf "$WORK/debian.new" .
  mv "$WORK/debian.new" "$WORK/debian.tar"
  rm -r "$WORK/debian"
}

# The C library and SQLite of an older and of a newer Debian, with a shell.
get_other_debians() {
  local release
  for release in bullseye trixie; do
    [ ! -e "$WORK/$release.tar" ] || continue
    rm -rf "${WORK:?}/$release"
    unpack_packages "$WORK/$release" $release "$(dpkg --print-architecture)" base-files dash libsqlite3-0 || fail "apt reaches no archive of $release"
    tar -C "$WORK/$release" --transform "flags=s;s|^$WORK/$release||" -cf "$WORK/$release.new" .  # restores the absolute links
    mv "$WORK/$release.new" "$WORK/$release.tar"
    rm -r "${WORK:?}/$release"
  done
}

# An archive for apt with the packages that the Dockerfile installs, and with gosu for the tests.
get_packages() {
  local folder=$WORK/packages packages
  read -ra packages <<<"gosu $(sed -z 's/\\\n//g' "$ROOT/packaging/Dockerfile" | grep -oP -- '--no-install-recommends \K[^&]*' | xargs)"
  [ "$(cat "$folder/complete" 2>/dev/null)" != "${packages[*]}" ] || return 0
  mkdir -p "$folder"
  echo "deb [target=Packages] $(debian_archive bookworm) bookworm main" >"$folder/sources.list"
  private_apt "$folder" "$(dpkg --print-architecture)"
  quietly apt-get -c "$folder/apt.conf" install --download-only -y "${packages[@]}"
  (cd "$folder/archives" && dpkg-scanpackages . >Packages 2>/dev/null)
  echo "${packages[*]}" >"$folder/complete"
}

# The sandbox has no network, so engines.py gives the Dockerfile a micromamba that unpacks these environments.
get_toolchain() {
  local tools=$WORK/toolchain/lib/dqlite-toolchain name
  [ ! "$WORK/packages/archives/cmake.tar" -nt "$ROOT/packaging/toolchain.sh" ] || return 0
  quietly "$ROOT/packaging/toolchain.sh" "$WORK/toolchain"
  for name in "$(uname -m)" cmake; do tar -C "$tools/$name" -cf "$WORK/packages/archives/$name.tar" .; done
  rm -r "$WORK/toolchain"
}

# The Dockerfile for musl downloads its compiler, so buildah runs it, without an engine and with this machine's network.
build_musl_images() {
  local buildah=(buildah --root "$WORK/buildah" --runroot "$WORK/buildah-run" --storage-driver vfs) context=$WORK/musl-context
  local build=(unshare --mount --pid --fork --kill-child --mount-proc "${buildah[@]}" build --isolation chroot --pull-never)
  install_missing buildah
  rm -rf "$context" "$WORK"/{buildah,buildah-run,musl.tar}
  git clone -q "$ROOT" "$context/clone"
  cp "$WORK/debian.tar" "$(command -v micromamba)" "$context"
  security_updates bookworm >"$context/security.list"  # debian:12-slim has them, and they change the sources that are compiled

  quietly "${build[@]}" -t docker.io/library/debian:12-slim -f - "$context" \
    <<<$'FROM scratch\nADD debian.tar /\nCOPY security.list /etc/apt/sources.list.d/'
  quietly "${build[@]}" -t docker.io/mambaorg/micromamba:2 -f - "$context" <<<$'FROM scratch\nCOPY micromamba /bin/'
  quietly "${build[@]}" -t sqlite-quorum:musl -f "$context/clone/packaging/musl/Dockerfile" "$context/clone"
  quietly "${buildah[@]}" push sqlite-quorum:musl "docker-archive:$WORK/musl.tar:sqlite-quorum:musl"
  rm -rf "$context" "$WORK"/{buildah,buildah-run}
}
