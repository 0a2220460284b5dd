# Alert rules for Prometheus. docs/store/monitoring.md explains how to use them, and has the runbook.
groups:
  - name: Both servers
    rules:
      - alert: KeyproofUnreachable
        expr: up{job="keyproof"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot reach {{ $labels.instance }}. Check the process and the network."
      - alert: KeyproofNotWorking
        expr: kvs_up == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} runs, but does not work. Check its log and its disk."
      - alert: KeyproofWritesRejected
        expr: increase(kvs_writes_rejected_total[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} rejects writes because the {{ $labels.reason }} is full. Drain the queues, delete keys, or add capacity."
      - alert: KeyproofMemoryFilling
        expr: >
          kvs_memory_eviction_enabled == 0 and (
            kvs_memory_charged_bytes > 0.8 * kvs_memory_limit_bytes
            or (kvs_memory_charged_bytes > 0.5 * kvs_memory_limit_bytes
              and predict_linear(kvs_memory_charged_bytes[15m], 3600) > kvs_memory_limit_bytes))
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The keys of {{ $labels.instance }} approach the memory budget. Drain the queues, delete keys, or raise --max-memory."
      - alert: KeyproofDataFilling
        expr: kvs_memory_eviction_enabled == 0 and kvs_data_size_bytes > 0.8 * (kvs_data_size_limit_bytes > 0)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The data of {{ $labels.instance }} approaches its size limit. Drain the queues, delete keys, or raise --max-data-size."
      - alert: KeyproofEvictionBegan
        expr: increase(kvs_evicted_keys_total[15m]) > 0 unless increase(kvs_evicted_keys_total[1d] offset 15m) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has begun to evict keys. If it is not only a cache, raise the limit that its log names."
      - alert: KeyproofResidentMemoryHigh
        expr: kvs_resident_memory_bytes > 0.95 * kvs_memory_limit_bytes
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses over 95 % of its memory budget, and may be killed. Give it more memory."
      - alert: KeyproofDiskFilling
        expr: >
          kvs_disk_available_bytes < 0.2 * kvs_disk_size_bytes
          or (kvs_disk_available_bytes < 0.5 * kvs_disk_size_bytes
            and predict_linear(kvs_disk_available_bytes[15m], 3600) < 0)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up. Drain the queues, delete keys, or add disk space."
      - alert: KeyproofCompactionFails
        expr: kvs_storage_maintenance_failing == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Compaction fails on {{ $labels.instance }}, so its disk fills up. INFO persistence shows the reason."
      - alert: KeyproofBackupOverdue
        expr: time() - max without (instance) (max_over_time(kvs_last_backup_timestamp_seconds[14d]) > 0) > 2 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The last backup is more than two days old. Check the job that sends BGSAVE, or runs kvs-admin cluster backup."
      - alert: KeyproofClockWrong
        expr: abs(kvs_clock_skew_seconds) > 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong by more than a second. Check the time synchronization (NTP)."
      - alert: KeyproofConnectionsRejected
        expr: increase(kvs_connections_rejected_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses clients because too many are connected. Find them with CLIENT LIST."
      - alert: KeyproofClientsEvicted
        expr: increase(kvs_clients_evicted_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} evicts clients that use too much memory. Check the client in its log, or raise --max-client-memory-mib."
      - alert: KeyproofWrongPasswords
        expr: increase(kvs_auth_failures_total[5m]) > 20
        labels: { severity: warning }
        annotations:
          summary: "Clients send wrong passwords to {{ $labels.instance }}. Its log shows their addresses."
  - name: Only kvs-server
    rules:
      - alert: KeyproofSlowDisk
        expr: histogram_quantile(0.99, rate(kvs_sync_duration_seconds_bucket[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "One of 100 disk syncs on {{ $labels.instance }} takes more than 50 ms. Use a faster disk."
  - name: Only kvs-node
    rules:
      - alert: KeyproofNoLeader
        expr: max without (instance) (kvs_raft_leader_id) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The cluster accepts no writes. Check whether more than half of the nodes are running."
      - alert: KeyproofNodeUntrusted
        expr: max without (instance) (kvs_raft_peer_untrusted) == 1
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.peer }} has stopped on evidence of a rollback or a divergence. Keep its data directory, and replace it."
      - alert: KeyproofLeaderChanges
        expr: increase(kvs_leader_changes_total[10m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "The leader changes too often. Check disks, load and network, or raise --election-timeout-ms on all nodes."
      - alert: KeyproofPeerUnreachable
        expr: kvs_raft_peer_last_contact_seconds > 10
        labels: { severity: warning }
        annotations:
          summary: "The leader receives no messages from node {{ $labels.peer }}. Check this node and the network."
      - alert: KeyproofPeerLags
        expr: kvs_raft_peer_lag_entries > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.peer }} receives log entries too slowly. Check its disk and its network."
      - alert: KeyproofApplyLags
        expr: kvs_raft_commit_index - kvs_raft_applied_index > 1000
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} applies log entries too slowly. Check its disk."
      - alert: KeyproofSlowRaftLog
        expr: histogram_quantile(0.99, rate(kvs_raft_log_sync_duration_seconds_bucket[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "One of 100 syncs of the Raft log on {{ $labels.instance }} takes more than 50 ms. Use a faster disk."
      - alert: KeyproofRepeatedSnapshots
        expr: increase(kvs_snapshots_installed_total[1h]) >= 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} falls behind the leader again and again. Use a faster machine, or raise --segment-mib on all nodes."
      - alert: KeyproofWrongTokens
        expr: increase(kvs_token_failures_total[5m]) > 20
        labels: { severity: warning }
        annotations:
          summary: "Nodes or operators connect to {{ $labels.instance }} with a wrong token. Check its log."
      - alert: KeyproofCertificateExpires
        expr: kvs_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate in {{ $labels.option }} of {{ $labels.instance }} expires within 30 days. Replace it, and restart the node."
      - alert: KeyproofRequestQueueFilling
        expr: kvs_queue_bytes{from="clients"} > 0.5 * kvs_queue_limit_bytes
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The request queue of {{ $labels.instance }} is more than half full. Reduce the load, or use faster disks."
      - alert: KeyproofBusy
        expr: rate(kvs_requests_total{outcome="busy"}[1m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Clients send more requests than {{ $labels.instance }} can handle. Reduce the load, or use faster disks."
      - alert: KeyproofUnknownOutcomes
        expr: rate(kvs_requests_total{outcome="unknown"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Clients of {{ $labels.instance }} do not know whether their writes took effect. Check whether the leader has changed."
      - alert: KeyproofTikvErrors
        expr: rate(kvs_requests_total{outcome="failed"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "TiKV clients receive errors from {{ $labels.instance }}. Read the log of the application."
      - alert: KeyproofWriteConflicts
        expr: sum by (instance) (rate(kvs_write_conflicts_total[5m])) > 0.1 * sum by (instance) (rate(kvs_requests_total{kind="prewrite"}[5m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Many transactions write the same keys. Make them shorter, or use pessimistic transactions."
      - alert: KeyproofDeadlocks
        expr: rate(kvs_deadlocks_total[1m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Transactions wait for each other. Change the application so that it always locks keys in the same order."
      - alert: KeyproofOldSafePoint
        expr: time() - kvs_safe_point_timestamp_seconds > 86400 and increase(kvs_tso_timestamps_total[1d]) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "Old versions of values fill the disk. Check that a TiKV client runs garbage collection."
  - name: Only --store
    rules:
      - alert: KeyproofStoreUnreachable
        expr: kvs_store_up == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} gets no answers from TiKV. Its /healthz names the silent part. Check the cluster and the network."
      - alert: KeyproofStoreTransactionsFail
        expr: increase(kvs_store_failed_transactions_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Transactions of {{ $labels.instance }} fail. Check TiKV for full disks and regions without a leader."
      - alert: KeyproofSafePointStopped
        expr: kvs_store_safe_point_age_seconds > 40 * 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "TiKV collects no garbage, so its disks fill up. Start every server with --store-gc, and check their logs."
