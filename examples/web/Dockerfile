# Run this in the root of the repository, after examples/cluster.sh has built the library:
#
#   docker build -t notes -f examples/web/Dockerfile .
FROM debian:13
RUN apt-get update && apt-get install -y --no-install-recommends gunicorn && rm -rf /var/lib/apt/lists/*
COPY build/dqlite.so build/dqlite-preload.so build/dqlite-run build/dqlite-ctl /usr/local/bin/
COPY examples/web/app.py /app/
WORKDIR /app
CMD ["dqlite-run", "--serve", "--", "gunicorn", "--workers", "4", "--bind", "0.0.0.0:8000", "app"]
