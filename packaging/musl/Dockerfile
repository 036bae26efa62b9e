# Like ../Dockerfile, but for images with musl, such as Alpine. Run this in the root of a clone:
#
#   docker build -t sqlite-quorum:musl -f packaging/musl/Dockerfile .
FROM debian:12-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates dpkg-dev libc6-dev ninja-build patchelf \
    pkg-config tcl libxxhash-dev libsqlite3-dev
COPY --from=docker.io/mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
COPY . /source
RUN /source/packaging/toolchain.sh && bash /source/packaging/musl/image.sh /image && rm -r /source

FROM scratch
COPY --from=build /image /usr/local
