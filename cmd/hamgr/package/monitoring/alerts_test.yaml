# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 30s
tests:
  - name: h2 is dead, db1 is lost, and web1 has no replica. h1 leads. h3 has been cut off before, and is not believed.
    interval: 30s
    input_series:
      - {series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '1x90'}
      - {series: 'hamgr_leader{job="hamgr", instance="h3"}', values: '0x90'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h1", domain="db1", primary="h2", backup="", phase="lost"}', values: '1x90'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h1", domain="web1", primary="h1", backup="", phase="solo"}', values: '1x30 _x60'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h1", domain="web1", primary="h1", backup="h4", phase="syncing"}', values: '_x31 1x60'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h3", domain="mail1", primary="h1", backup="", phase="lost"}', values: '1x90'}
      - {series: 'hamgr_node_alive{job="hamgr", instance="h1", node="h2"}', values: '0x90'}
      - {series: 'hamgr_node_alive{job="hamgr", instance="h1", node="h5"}', values: '0x90'}
      - {series: 'hamgr_node_drained{job="hamgr", instance="h1", node="h2"}', values: '0x90'}
      - {series: 'hamgr_node_drained{job="hamgr", instance="h1", node="h5"}', values: '1x90'}
      - {series: 'hamgr_node_alive{job="hamgr", instance="h1", node="h6"}', values: '0x90'}
      - {series: 'hamgr_node_drained{job="hamgr", instance="h1", node="h6"}', values: '1x90'}
      - {series: 'hamgr_node_reported{job="hamgr", instance="h1", node="h6"}', values: '1x90'}
      - {series: 'hamgr_managers{job="hamgr", instance="h1"}', values: '3x90'}
      - {series: 'hamgr_managers_alive{job="hamgr", instance="h1"}', values: '2x90'}
      - {series: 'hamgr_checkpoint_commit_p99_seconds{job="hamgr", instance="h1", domain="web1"}', values: '0.8x90'}
      - {series: 'hamgr_disk_dir_free_bytes{job="hamgr", instance="h1"}', values: '4x90'}
      - {series: 'hamgr_disk_dir_size_bytes{job="hamgr", instance="h1"}', values: '100x90'}
      - {series: 'hamgr_problems{job="hamgr", instance="h1", kind="lost", domain="db1"}', values: '1x90'}
      - {series: 'hamgr_problems{job="hamgr", instance="h1", kind="seed-failed", domain="app1"}', values: '1x90'}
      - {series: 'hamgr_problems{job="hamgr", instance="h1", kind="diverged", domain="app2"}', values: '_x10 1x80'}
      - {series: 'hamgr_pool_free_bytes{job="hamgr", instance="h1", pool="ssd"}', values: '4x90'}
      - {series: 'hamgr_pool_size_bytes{job="hamgr", instance="h1", pool="ssd"}', values: '100x90'}
      - {series: 'hamgr_pool_free_bytes{job="hamgr", instance="h1", pool="hdd"}', values: '6x90'}
      - {series: 'hamgr_pool_size_bytes{job="hamgr", instance="h1", pool="hdd"}', values: '100x90'}
    promql_expr_test:
      - {expr: 'sum by (alertname) (ALERTS{alertstate="firing"})', eval_time: 1m, exp_samples: [{labels: '{alertname="HamgrGuestLost"}', value: 1}, {labels: '{alertname="HamgrHostReported"}', value: 1}]}
      - expr: 'sum by (alertname, domain, node) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HamgrGuestLost", domain="db1"}', value: 1}
          - {labels: '{alertname="HamgrGuestWithoutReplica", domain="web1"}', value: 1}
          - {labels: '{alertname="HamgrHostAway", node="h2"}', value: 1}
          - {labels: '{alertname="HamgrHostAway", node="h6"}', value: 1}
          - {labels: '{alertname="HamgrHostReported", node="h6"}', value: 1}
          - {labels: '{alertname="HamgrManagersShort"}', value: 1}
          - {labels: '{alertname="HamgrCheckpointsLate", domain="web1"}', value: 1}
          - {labels: '{alertname="HamgrDiskFull"}', value: 1}
          - {labels: '{alertname="HamgrProblem", domain="app1"}', value: 1}
          - {labels: '{alertname="HamgrGuestDisksAtRisk", domain="app2"}', value: 1}
          - {labels: '{alertname="HamgrPoolFull"}', value: 1}

  - name: all is well
    interval: 30s
    input_series:
      - {series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '1x90'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h1", domain="web1", primary="h1", backup="h2", phase="protected"}', values: '1x90'}
      - {series: 'hamgr_protection_degraded{job="hamgr", instance="h1", domain="web1"}', values: '0x90'}
      - {series: 'hamgr_protection_probe_failed{job="hamgr", instance="h1", domain="web1"}', values: '0x90'}
      - {series: 'hamgr_protection_other_copies{job="hamgr", instance="h1", domain="web1"}', values: '0x90'}
      - {series: 'hamgr_node_alive{job="hamgr", instance="h1", node="h2"}', values: '1x90'}
      - {series: 'hamgr_managers{job="hamgr", instance="h1"}', values: '3x90'}
      - {series: 'hamgr_managers_alive{job="hamgr", instance="h1"}', values: '3x90'}
      - {series: 'hamgr_checkpoint_commit_p99_seconds{job="hamgr", instance="h1", domain="web1"}', values: '0.03x90'}
      - {series: 'hamgr_disk_dir_free_bytes{job="hamgr", instance="h1"}', values: '50x90'}
      - {series: 'hamgr_disk_dir_size_bytes{job="hamgr", instance="h1"}', values: '100x90'}
    promql_expr_test: [{expr: ALERTS, eval_time: 40m, exp_samples: []}]

  - name: a witness leads, which is no target. All is well, then a guest is lost and a host is away. h4 was cut off before, and follows nobody.
    interval: 30s
    input_series:
      - {series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '0x90'}
      - {series: 'hamgr_leader{job="hamgr", instance="h2"}', values: '0x90'}
      - {series: 'hamgr_leader{job="hamgr", instance="h4"}', values: '0x90'}
      - {series: 'hamgr_leader_known{job="hamgr", instance="h1"}', values: '1x90'}
      - {series: 'hamgr_leader_known{job="hamgr", instance="h2"}', values: '1x90'}
      - {series: 'hamgr_leader_known{job="hamgr", instance="h4"}', values: '0x90'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h1", domain="web1", primary="h1", backup="h2", phase="protected"}', values: '1x30 _x60'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h1", domain="web1", primary="h1", backup="", phase="lost"}', values: '_x30 1x60'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h4", domain="db1", primary="h1", backup="", phase="lost"}', values: '1x90'}
      - {series: 'hamgr_node_alive{job="hamgr", instance="h1", node="h3"}', values: '1x30 0x60'}
      - {series: 'hamgr_node_alive{job="hamgr", instance="h2", node="h3"}', values: '1x30 0x60'}
      - {series: 'hamgr_node_alive{job="hamgr", instance="h1", node="h5"}', values: '1x90'}
      - {series: 'hamgr_node_alive{job="hamgr", instance="h2", node="h5"}', values: '0x90'}
      - {series: 'hamgr_node_alive{job="hamgr", instance="h4", node="h1"}', values: '0x90'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 10m, exp_samples: []}
      - expr: 'sum by (alertname, domain, node) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples: [{labels: '{alertname="HamgrGuestLost", domain="web1"}', value: 1}, {labels: '{alertname="HamgrHostAway", node="h3"}', value: 1}]

  - name: a vote was forgotten, and each guest is protected
    interval: 30s
    input_series:
      - {series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '1x90'}
      - {series: 'hamgr_managers{job="hamgr", instance="h1"}', values: '1x90'}
      - {series: 'hamgr_managers_alive{job="hamgr", instance="h1"}', values: '1x90'}
      - {series: 'hamgr_node_needed{job="hamgr", instance="h1", node="h1"}', values: '1x90'}
      - {series: 'hamgr_node_needed{job="hamgr", instance="h1", node="h2"}', values: '0x90'}
    promql_expr_test: [{expr: 'sum by (alertname, node) (ALERTS{alertstate="firing"})', eval_time: 40m, exp_samples: [{labels: '{alertname="HamgrHostNeeded", node="h1"}', value: 1}]}]

  - name: there is no room for the next failure, and a rehearsal has failed
    interval: 30s
    input_series:
      - {series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '1x90'}
      - {series: 'hamgr_node_failure_unplaced_guests{job="hamgr", instance="h1", node="h1"}', values: '2x90'}
      - {series: 'hamgr_node_failure_unplaced_guests{job="hamgr", instance="h1", node="h2"}', values: '0x90'}
      - {series: 'hamgr_protection_rehearsal_failed{job="hamgr", instance="h1", domain="web1"}', values: '1x90'}
    promql_expr_test:
      - expr: 'sum by (alertname, domain, node) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples: [{labels: '{alertname="HamgrNoRoomForFailure", node="h1"}', value: 1}, {labels: '{alertname="HamgrRehearsalFailed", domain="web1"}', value: 1}]

  - name: a verification found that one of two replicas differs
    interval: 30s
    input_series:
      - {series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '1x20'}
      - {series: 'hamgr_protection_replica_mismatch{job="hamgr", instance="h1", domain="web1"}', values: '1x20'}
      - {series: 'hamgr_protection_replica_mismatch{job="hamgr", instance="h1", domain="db1"}', values: '0x20'}
    promql_expr_test:
      - expr: 'sum by (alertname, domain) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{labels: '{alertname="HamgrReplicaMismatch", domain="web1"}', value: 1}]

  - name: the backup of one of two guests has failed
    interval: 30s
    input_series:
      - {series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '1x20'}
      - {series: 'hamgr_protection_backup_problem{job="hamgr", instance="h1", domain="web1"}', values: '1x20'}
      - {series: 'hamgr_protection_backup_problem{job="hamgr", instance="h1", domain="db1"}', values: '0x20'}
    promql_expr_test:
      - expr: 'sum by (alertname, domain) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{labels: '{alertname="HamgrBackupProblem", domain="web1"}', value: 1}]

  - name: each faulty device has one alert, until it works again
    interval: 30s
    input_series:
      - {series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '1x90'}
      - {series: 'hamgr_part_info{job="hamgr", instance="h1", node="h2", kind="network", part="br0", device="eth1", health="failed"}', values: '1x90'}
      - {series: 'hamgr_part_info{job="hamgr", instance="h1", node="h2", kind="network", part="br0 VLAN 20", device="eth1", health="failed"}', values: '1x90'}
      - {series: 'hamgr_part_info{job="hamgr", instance="h1", node="h2", kind="network", part="br1", device="eth2", health="unknown"}', values: '1x90'}
      - {series: 'hamgr_part_info{job="hamgr", instance="h1", node="h2", kind="network", part="br2", device="eth3", health="failed"}', values: '1x10 stale'}
      - {series: 'hamgr_part_info{job="hamgr", instance="h1", node="h2", kind="network", part="br2", device="eth3", health="healthy"}', values: '_x11 1x80'}
      - {series: 'hamgr_part_info{job="hamgr", instance="h1", node="h2", kind="state", part="/var", device="sda", health="full"}', values: '1x90'}
      - {series: 'hamgr_part_info{job="hamgr", instance="h1", node="h2", kind="storage", part="/srv", device="sdb", health="stalled"}', values: '1x90'}
      - {series: 'hamgr_problems{job="hamgr", instance="h1", node="h2", kind="storage"}', values: '1x90'}
      - {series: 'hamgr_problems{job="hamgr", instance="h1", node="h2", kind="state-disk"}', values: '1x90'}
      - {series: 'hamgr_problems{job="hamgr", instance="h1", node="h2", kind="guest-network"}', values: '1x90'}
    promql_expr_test:
      - expr: 'sum by (alertname, device) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HamgrDeviceFault", device="eth1"}', value: 1}
          - {labels: '{alertname="HamgrDeviceFault", device="sda"}', value: 1}
          - {labels: '{alertname="HamgrDeviceFault", device="sdb"}', value: 1}

  - name: web1 waits for its hosts, db1 has failed to start, and app1 already has the alert of its phase
    interval: 30s
    input_series:
      - {series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '1x90'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h1", domain="web1", phase="protected"}', values: '1x90'}
      - {series: 'hamgr_protection_info{job="hamgr", instance="h1", domain="app1", phase="recovering"}', values: '1x90'}
      - {series: 'hamgr_problems{job="hamgr", instance="h1", kind="waiting", domain="web1"}', values: '1x90'}
      - {series: 'hamgr_problems{job="hamgr", instance="h1", kind="waiting", domain="app1"}', values: '1x90'}
      - {series: 'hamgr_problems{job="hamgr", instance="h1", kind="start-failed", domain="db1"}', values: '1x90'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", severity="critical"})', eval_time: 3m, exp_samples: [{labels: '{}', value: 3}]}
      - expr: 'sum by (alertname, domain) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HamgrGuestDown", domain="web1"}', value: 1}
          - {labels: '{alertname="HamgrGuestDown", domain="db1"}', value: 1}
          - {labels: '{alertname="HamgrGuestNotRestored", domain="app1"}', value: 1}

  - name: nobody leads
    interval: 30s
    input_series: [{series: 'hamgr_leader{job="hamgr", instance="h1"}', values: '0x20'}, {series: 'hamgr_leader_known{job="hamgr", instance="h1"}', values: '0x20'}]
    promql_expr_test: [{expr: 'sum by (alertname) (ALERTS{alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{alertname="HamgrNoLeader"}', value: 1}]}]

  - name: nothing is heard of hamgr
    interval: 30s
    input_series: [{series: 'up{job="other"}', values: '1x20'}]
    promql_expr_test: [{expr: 'sum by (alertname) (ALERTS{alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{alertname="HamgrNotMonitored"}', value: 1}]}]
