# Alerts for Prometheus. Use one job for each cluster, with all of its hosts as targets.
# Severity critical: somebody has to get up. Severity warning: tomorrow is soon enough.
#
# Each node tells what it knows of the cluster. These rules believe the one that leads. A witness that leads may not be a target: then they
# believe all who follow it. A host that is cut off knows the past only, and no leader.
groups:
  - name: hamgr
    rules:
      - record: hamgr:believed
        expr: hamgr_leader == 1 or (hamgr_leader_known == 1 unless on (job) hamgr_leader == 1)

      - alert: HamgrGuestLost
        expr: max by (job, domain, primary) (hamgr_protection_info{phase="lost"} and on (job, instance) hamgr:believed)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.domain }} is lost: it does not run, and no usable copy of its memory is left"
          description: "Do not start it yet. Run: hamgr explain {{ $labels.domain }}"

      - alert: HamgrGuestNotRestored
        expr: max by (job, domain) (hamgr_protection_info{phase="recovering"} and on (job, instance) hamgr:believed)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.domain }} fails over to another host, which has not confirmed that it runs"
          description: "Run: hamgr explain {{ $labels.domain }}"

      - alert: HamgrGuestWithoutReplica
        expr: max by (job, domain) (hamgr_protection_info{phase=~"solo|syncing"} and on (job, instance) hamgr:believed)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domain }} has had no replica for half an hour: it is lost if its host dies"
          description: "hamgr explain {{ $labels.domain }} says for each host why it does not help. The first copy of a large disk takes its time."

      - alert: HamgrGuestUnprotected
        expr: max by (job, domain, primary) (hamgr_protection_ended and on (job, instance) hamgr:believed)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domain }} runs without protection since it was shut down and started again"
          description: "Run: hamgr protect {{ $labels.domain }}"

      - alert: HamgrGuestDegraded
        expr: max by (job, domain) (hamgr_protection_degraded == 1 and on (job, instance) hamgr:believed)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domain }} is protected less well than was ordered"
          description: "hamgr status {{ $labels.domain }} has the reason."

      - alert: HamgrGuestServiceFailed
        expr: max by (job, domain) (hamgr_protection_probe_failed == 1 and on (job, instance) hamgr:believed)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The service of {{ $labels.domain }} does not answer its probe"
          description: "Look at the service inside the guest: hamgr does not restart it."

      - alert: HamgrGuestStartedTwice
        expr: max by (job, domain) (hamgr_protection_other_copies > 0 and on (job, instance) hamgr:believed)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Another copy of {{ $labels.domain }} runs, isolated from the network"
          description: "hamgr status {{ $labels.domain }} names its host. End it there with virsh destroy."

      - alert: HamgrHostAway
        expr: |
          max by (job, node) (
            hamgr_node_alive unless on (job, instance, node) (hamgr_node_drained == 1 unless on (job, instance, node) hamgr_node_reported == 1)
            and on (job, instance) hamgr:believed
          ) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No heartbeat from {{ $labels.node }}, which is not drained"
          description: "Its protected guests run elsewhere. Repair it and start it: it joins by itself."

      - alert: HamgrHostReported
        expr: max by (job, node) (hamgr_node_reported == 1 and on (job, instance) hamgr:believed)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} is drained, as a monitor reports that it fails"
          description: "hamgr events has the report. When the host has recovered, run: hamgr undrain {{ $labels.node }}"

      - alert: HamgrNoLeader
        expr: sum by (job) (hamgr_leader) == 0 unless on (job) hamgr:believed
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No manager leads: nothing can be decided, and no guest moves when its host dies"
          description: "More than half of the managers must run and reach each other. See hamgr node list."

      - alert: HamgrNotMonitored
        expr: absent(hamgr_leader)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus gets no metrics of hamgr from any host"
          description: "hamgr runs on none of them, or the key of Prometheus has expired. Run hamgr status on a host."

      - alert: HamgrManagersShort
        expr: |
          max by (job) (
            (hamgr_managers_alive < hamgr_managers and hamgr_managers_alive <= floor(hamgr_managers / 2) + 1)
            and on (job, instance) hamgr:believed
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} managers are alive: the next failure stops failover"
          description: "Bring the others back, or have the cluster choose managers that are alive: hamgr manager auto."

      - alert: HamgrHostNeeded
        expr: |
          max by (job, node) (hamgr_node_needed == 1 and on (job, instance) hamgr:believed)
            unless on (job) (hamgr_managers_alive < hamgr_managers and on (job, instance) hamgr:believed)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Protected guests would not survive the failure of {{ $labels.node }}"
          description: "hamgr status says why, and what helps. Often a host has no vote: hamgr manager auto."

      - alert: HamgrNoRoomForFailure
        expr: max by (job, node) (hamgr_node_failure_unplaced_guests > 0 and on (job, instance) hamgr:believed)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "After a failure of {{ $labels.node }}, guests would stay without a replica"
          description: "No host would have memory for them. hamgr status names them. Add memory or a host."

      - alert: HamgrRehearsalFailed
        expr: max by (job, domain) (hamgr_protection_rehearsal_failed == 1 and on (job, instance) hamgr:believed)
        labels: {severity: warning}
        annotations:
          summary: "The replica of {{ $labels.domain }} failed its rehearsal"
          description: "hamgr status says why. The alert ends when hamgr rehearse passes."

      - alert: HamgrCheckpointsLate
        expr: max by (job, domain) (hamgr_checkpoint_commit_p99_seconds) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Checkpoints of {{ $labels.domain }} take {{ $value | humanizeDuration }}, and so do its answers"
          description: "Look at the network between the guest's host and its backup, and at the backup's disks."

      - alert: HamgrDiskFull
        expr: hamgr_disk_dir_free_bytes / hamgr_disk_dir_size_bytes < 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} left for the disks of replicas and guests"
          description: "When nothing is left, guests lose their replicas there. Free some space in disk_dir, or drain the host."
