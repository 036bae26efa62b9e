# Rules for prometheus.yml. Change the limits to what is usual for your application, and each "for" to more than a restart takes.
groups:
  - name: dqlite
    rules:
      - alert: DqliteNodeDown
        expr: up{job=~"dqlite.*"} == 0
        for: 1m
        annotations: {summary: "{{ $labels.instance }} does not answer: start it"}
      - alert: DqliteNodeFailed
        expr: dqlite_state{state=~"failed|removed"} == 1
        annotations: {summary: "{{ $labels.instance }} takes no writes ({{ $labels.state }}): its page says why"}
      - alert: DqliteNoLeader
        expr: dqlite_state{state="leaderless"} == 1
        for: 30s
        annotations: {summary: "{{ $labels.instance }} knows no leader: start a majority of the voters, and let them reach each other"}
      - alert: DqliteNotReady
        expr: dqlite_ready == 0 unless ignoring(state) dqlite_state{state="spare"} == 1
        for: 2m
        annotations: {summary: "{{ $labels.instance }} serves no current reads or no writes: its page says why"}
      - alert: DqliteWarning
        expr: dqlite_warnings > 0
        for: 5m
        annotations: {summary: "{{ $labels.instance }} needs attention: its page says why"}
      - alert: DqliteMemberSilent
        expr: dqlite_member_silence_seconds > 10
        for: 1m
        annotations: {summary: "The leader does not hear {{ $labels.address }}"}
      - alert: DqliteMemberBehind
        expr: dqlite_member_lag_bytes > 100e6
        for: 5m
        annotations: {summary: "{{ $labels.address }} lacks more than 100 MB of the log"}
      - alert: DqliteManyElections
        expr: increase(dqlite_leader_changes_total[10m]) > 10
        annotations: {summary: "{{ $labels.instance }} has seen more than ten leaders in ten minutes: the log says why"}
      - alert: DqliteSlowCommits
        expr: histogram_quantile(0.99, rate(dqlite_commit_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        annotations: {summary: "One COMMIT in a hundred through {{ $labels.instance }} takes more than half a second"}
      - alert: DqliteCheckpointWaits
        expr: dqlite_checkpoint_waiting == 1
        for: 10m
        annotations: {summary: "A reader on {{ $labels.instance }} keeps checkpoints waiting: checkpoint_waits_for in /status names it"}
