# Alerting rules for prometheus.yml. Adjust the thresholds to your application, and make each "for" longer than a restart takes.
groups:
  - name: dqlite
    rules:
      - alert: DqliteNodeDown
        expr: up{job=~"dqlite.*"} == 0
        for: 1m
        annotations: {summary: "{{ $labels.instance }} is down or unreachable; start it"}
      - alert: DqliteNodeFailed
        expr: dqlite_state{state=~"failed|removed"} == 1
        annotations: {summary: "{{ $labels.instance }} refuses writes (state {{ $labels.state }}); see its status page"}
      - alert: DqliteNoLeader
        expr: dqlite_state{state="leaderless"} == 1
        for: 30s
        annotations: {summary: "{{ $labels.instance }} has no leader; start a majority of the voters, and check the network between them"}
      - alert: DqliteNotReady
        expr: dqlite_ready == 0 unless ignoring(state) dqlite_state{state="spare"} == 1
        for: 2m
        annotations: {summary: "{{ $labels.instance }} is not ready for reads or writes; see its status page"}
      - alert: DqliteWarning
        expr: dqlite_warnings > 0
        for: 5m
        annotations: {summary: "{{ $labels.instance }} reports a warning; see its status page"}
      # Raise this limit if your migrations or imports take longer.
      - alert: DqliteWriteLockHeld
        expr: dqlite_write_lock_seconds > 60
        annotations: {summary: "A transaction has blocked other writers on {{ $labels.instance }} for over a minute; dqlite-ctl status names its process"}
      - alert: DqliteMemberSilent
        expr: dqlite_member_silence_seconds > 10
        for: 1m
        annotations: {summary: "The leader cannot reach {{ $labels.address }}"}
      - alert: DqliteMemberBehind
        expr: dqlite_member_lag_bytes > 100e6
        for: 5m
        annotations: {summary: "{{ $labels.address }} lags behind the leader by more than 100 MB of the Raft log"}
      - alert: DqliteManyElections
        expr: increase(dqlite_leader_changes_total[10m]) > 10
        annotations: {summary: "{{ $labels.instance }} has seen more than ten leader changes in ten minutes; see its event log"}
      - alert: DqliteSlowCommits
        expr: histogram_quantile(0.99, rate(dqlite_commit_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        annotations: {summary: "The 99th percentile of COMMIT latency on {{ $labels.instance }} exceeds 0.5 s"}
      - alert: DqliteCheckpointWaits
        expr: dqlite_checkpoint_waiting == 1
        for: 10m
        annotations: {summary: "Checkpoints on {{ $labels.instance }} are blocked, for example by a reader or a full disk; see checkpoint_waits_for in /status"}
      - alert: DqliteArchiveBehind
        expr: dqlite_archive_lag_seconds > 300 or dqlite_archive_problem == 1
        for: 5m
        annotations: {summary: "The archive of {{ $labels.instance }} is behind or has a problem; see archive_problem in /status"}
      # Remove this rule for a cluster of fewer than three machines. A service that was stopped on purpose does not trigger it.
      - alert: DqliteNoFailover
        expr: max by (job) (dqlite_failover_ready) == 0
        for: 15m
        annotations: {summary: "The cluster would not survive the loss of its active machine; dqlite-ctl status gives the cause"}
      - alert: DqliteSingleFailing
        expr: max by (job, name) (dqlite_program_failing) == 1
        for: 1m
        annotations: {summary: "The service {{ $labels.name }} does not serve on any machine; dqlite-ctl status gives the cause"}
      # The next two rules watch dqlite-run --single. Their 15 minutes must be longer than a migration holds its lock.
      - alert: DqliteSingleNoFailover
        expr: max by (job, name) (dqlite_single_waiting) == 0 and max by (job, name) (dqlite_single_active) == 1
        for: 15m
        annotations: {summary: "No launcher waits for the lock {{ $labels.name }}, so its program has no failover; start it on the other machines"}
      # A stopped service and a job without launchers lack this metric, so the second part remembers the programs that ran for about
      # 15 minutes without a break during the last day. Silence this alert for a day when you retire a name.
      - alert: DqliteSingleRunsNowhere
        expr: >-
          (max by (job, name) (dqlite_single_active)
           or max_over_time((sum_over_time((max by (job, name) (dqlite_single_active))[15m:1m]) >= 15)[1d:5m]))
          unless max by (job, name) (dqlite_single_active) == 1
        for: 2m
        annotations: {summary: "The program of the lock {{ $labels.name }} runs nowhere; check its launchers and dqlite-ctl status"}
