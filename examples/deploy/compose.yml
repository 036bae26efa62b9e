# Runs examples/web in three containers, at http://localhost:8001 to 8003. The status pages are on ports 8011 to 8013.
# Adjust the image (built by examples/web/Dockerfile) and the published ports. Then run in this directory:
#
#   openssl genpkey -algorithm ed25519 -out cluster.key
#   docker compose -f compose.yml up
x-node: &node
  image: notes
  restart: unless-stopped
  secrets: [cluster.key]

x-environment: &environment
  DQLITE_DATABASE: /var/lib/app/app.db
  DQLITE_LISTEN: ":9001"
  DQLITE_JOIN: db1:9001,db2:9001,db3:9001
  DQLITE_TLS: /run/secrets/cluster.key
  DQLITE_HTTP: ":8008"
  DQLITE_LOG: stderr

services:
  db1:
    <<: *node
    environment: {<<: *environment, DQLITE_ADVERTISE: "db1:9001"}
    volumes: ["db1:/var/lib/app"]
    ports: ["127.0.0.1:8001:8000", "127.0.0.1:8011:8008"]
  db2:
    <<: *node
    environment: {<<: *environment, DQLITE_ADVERTISE: "db2:9001"}
    volumes: ["db2:/var/lib/app"]
    ports: ["127.0.0.1:8002:8000", "127.0.0.1:8012:8008"]
  db3:
    <<: *node
    environment: {<<: *environment, DQLITE_ADVERTISE: "db3:9001"}
    volumes: ["db3:/var/lib/app"]
    ports: ["127.0.0.1:8003:8000", "127.0.0.1:8013:8008"]

volumes: {db1: {}, db2: {}, db3: {}}

secrets:
  cluster.key: {file: cluster.key}
