# The library and both commands, to be copied into other images; see docs/containers.md. Run this in the root of a clone:
#
#   docker build -t sqlite-quorum -f packaging/Dockerfile .
#
# Binaries from Debian 12 also run on newer systems.
FROM debian:12-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends binutils ca-certificates ninja-build patchelf pkg-config \
    libc6-dev libuv1-dev liblz4-dev libexpat1-dev libssl-dev libxxhash-dev libsqlite3-dev
COPY --from=docker.io/mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
COPY packaging/toolchain.sh /
RUN /toolchain.sh
WORKDIR /source
COPY CMakeLists.txt LICENSE ./
COPY packaging packaging
COPY codec codec
COPY raft raft
COPY vfs vfs
COPY extension extension
RUN cmake -B build -G Ninja -DBUILD_TESTING=OFF -DCMAKE_INSTALL_PREFIX=/usr/local \
    && cmake --build build --parallel "$(sh packaging/parallel_jobs.sh)" \
    && cmake --install build --component binaries --prefix /binaries \
    && rm -r build
RUN bash packaging/image/assemble.sh /binaries /image && mkdir /empty

FROM scratch AS sqlite-quorum
COPY --from=build /image /usr/local
# With `COPY --chown`, this creates a user's directory in an image without a shell.
COPY --from=build /empty /empty

# The example application, with `--target notes`. It is in this file so that one command of any Compose version builds both.
FROM debian:12-slim AS notes
RUN apt-get update && apt-get install -y --no-install-recommends gunicorn curl && rm -r /var/lib/apt/lists
RUN install -d -o www-data -g www-data /var/lib/app /etc/dqlite
COPY --chown=www-data examples/web/app.py /app/
WORKDIR /app
USER www-data
COPY --from=sqlite-quorum /usr/local /usr/local
ENTRYPOINT ["dqlite-run", "--serve", "--"]
CMD ["gunicorn", "--workers", "4", "--bind", "0.0.0.0:8000", "--worker-tmp-dir", "/dev/shm", "app"]

# The last stage is the default target.
FROM sqlite-quorum
