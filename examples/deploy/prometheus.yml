# Reads /metrics of three nodes that have http=:8008. Change the addresses; give each cluster a job whose name begins
# with "dqlite". alerts.yml lies beside this file.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: dqlite
    static_configs:
      - targets: ["10.0.0.1:8008", "10.0.0.2:8008", "10.0.0.3:8008"]
