# Scenarios for `promtool test rules`, with one sample per minute.
rule_files: [../../../../packaging/prometheus-alerts.yml]
tests:
  - name: Warnings precede the rejections, which begin after 100 minutes
    interval: 1m
    input_series:
      - { series: kvs_memory_limit_bytes, values: 100+0x110 }
      - { series: kvs_memory_charged_bytes, values: 0+1x100 }
      - { series: kvs_memory_eviction_enabled, values: 0+0x110 }
      - { series: kvs_disk_size_bytes, values: 100+0x110 }
      - { series: kvs_disk_available_bytes, values: 100-1x100 }
      - { series: 'kvs_writes_rejected_total{reason="disk"}', values: 0+0x100 1+1x9 }
    promql_expr_test:
      - { eval_time: 45m, expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})' }
      - eval_time: 55m
        expr: *firing
        exp_samples:
          - &memory { labels: '{alertname="KeyproofMemoryFilling"}', value: 1 }
          - &disk { labels: '{alertname="KeyproofDiskFilling"}', value: 1 }
      - eval_time: 102m
        expr: *firing
        exp_samples: [*memory, *disk, { labels: '{alertname="KeyproofWritesRejected"}', value: 1 }]

  - name: A nearly full server warns even if it does not grow
    interval: 1m
    input_series:
      - { series: kvs_memory_limit_bytes, values: 100+0x10 }
      - { series: kvs_memory_charged_bytes, values: 81+0x10 }
      - { series: kvs_memory_eviction_enabled, values: 0+0x10 }
      - { series: kvs_disk_size_bytes, values: 100+0x10 }
      - { series: kvs_disk_available_bytes, values: 19+0x10 }
    promql_expr_test:
      - { eval_time: 10m, expr: *firing, exp_samples: [*memory, *disk] }

  - name: A full cache on a steady disk is healthy
    interval: 1m
    input_series:
      - { series: kvs_memory_limit_bytes, values: 100+0x10 }
      - { series: kvs_memory_charged_bytes, values: 100+0x10 }
      - { series: kvs_memory_eviction_enabled, values: 1+0x10 }
      - { series: kvs_disk_size_bytes, values: 100+0x10 }
      - { series: kvs_disk_available_bytes, values: 21+0x10 }
    promql_expr_test:
      - { eval_time: 10m, expr: *firing }

  - name: A cache warns when it begins to evict, after 30 minutes, but not for ever
    interval: 1m
    input_series:
      - { series: kvs_evicted_keys_total, values: 0+0x30 10+10x60 }
    promql_expr_test:
      - { eval_time: 29m, expr: *firing }
      - { eval_time: 33m, expr: *firing, exp_samples: [{ labels: '{alertname="KeyproofEvictionBegan"}', value: 1 }] }
      - { eval_time: 60m, expr: *firing }

  - name: Two nodes report the same untrusted peer, until it is removed after 5 minutes
    interval: 1m
    input_series:
      - { series: 'kvs_raft_peer_untrusted{instance="a", peer="3"}', values: 1+0x4 stale }
      - { series: 'kvs_raft_peer_untrusted{instance="b", peer="3"}', values: 1+0x4 stale }
    promql_expr_test:
      - { eval_time: 1m, expr: *firing, exp_samples: [{ labels: '{alertname="KeyproofNodeUntrusted"}', value: 1 }] }
      - { eval_time: 7m, expr: *firing }

  - name: The safe point advances every ten minutes, until its collectors die after 30
    interval: 1m
    input_series:
      - { series: kvs_store_safe_point_age_seconds, values: 600+60x9 600+60x9 600+60x9 600+60x40 }
      - { series: kvs_store_up, values: 1+0x66 0+0x3 }
    promql_expr_test:
      - { eval_time: 60m, expr: *firing }
      - eval_time: 69m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KeyproofSafePointStopped"}', value: 1 }
          - { labels: '{alertname="KeyproofStoreUnreachable"}', value: 1 }
