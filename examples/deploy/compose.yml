# Runs examples/web in three containers with TLS, at http://localhost:8001 to 8003. The status pages are on ports 8011 to 8013.
# See docs/containers.md. For your own application, replace `build` and the health check's second address. Its image needs sh
# and curl, and its user must own /var/lib/app and /etc/dqlite. Remove `read_only` and `cap_drop` if it cannot run with them.
name: notes

x-image: &image
  build: {context: ../.., dockerfile: packaging/Dockerfile, target: notes}
  read_only: true
  cap_drop: [ALL]

x-node: &node
  <<: *image
  depends_on:
    key: {condition: service_completed_successfully}
  tmpfs: [/tmp]  # for SQLite's temporary files
  restart: unless-stopped
  stop_grace_period: 45s  # gunicorn may take 30 seconds, and the node stops after it
  healthcheck:  # the node and the application
    test: [CMD, curl, --fail, --fail-early, --no-progress-meter, "http://127.0.0.1:8008/ready", "http://127.0.0.1:8000/up"]
    interval: 3s
    start_period: 5m

x-environment: &environment
  DQLITE_DATABASE: /var/lib/app/app.db
  DQLITE_LISTEN: ":9001"
  DQLITE_JOIN: db1:9001,db2:9001,db3:9001
  DQLITE_TLS: /etc/dqlite/cluster.key
  DQLITE_HTTP: ":8008"
  DQLITE_LOG: stderr

services:
  key:  # creates the cluster key at the first start, and exits
    <<: *image
    entrypoint: [sh, -c, "test -e /etc/dqlite/cluster.key || dqlite-ctl key /etc/dqlite/cluster.key"]
    volumes: ["key:/etc/dqlite"]
    network_mode: none
  db1:
    <<: *node
    environment: {<<: *environment, DQLITE_ADVERTISE: "db1:9001"}
    volumes: ["db1:/var/lib/app", "key:/etc/dqlite:ro"]
    ports: ["127.0.0.1:8001:8000", "127.0.0.1:8011:8008"]
  db2:
    <<: *node
    environment: {<<: *environment, DQLITE_ADVERTISE: "db2:9001"}
    volumes: ["db2:/var/lib/app", "key:/etc/dqlite:ro"]
    ports: ["127.0.0.1:8002:8000", "127.0.0.1:8012:8008"]
  db3:
    <<: *node
    environment: {<<: *environment, DQLITE_ADVERTISE: "db3:9001"}
    volumes: ["db3:/var/lib/app", "key:/etc/dqlite:ro"]
    ports: ["127.0.0.1:8003:8000", "127.0.0.1:8013:8008"]

volumes: {key: {}, db1: {}, db2: {}, db3: {}}
