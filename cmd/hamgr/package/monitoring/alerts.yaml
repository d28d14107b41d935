# Alert rules for Prometheus. Use one job per cluster, with all of its hosts as targets.
# Critical alerts need immediate attention. Warnings can wait until the next working day.
#
# Every node exports its own view of the cluster, and an isolated node's view is outdated. These rules therefore use the
# leader's view. If the leader is a witness that Prometheus does not scrape, they use the views of its followers.
groups:
  - name: hamgr
    rules:
      - record: hamgr:believed
        expr: hamgr_leader == 1 or (hamgr_leader_known == 1 unless on (job) hamgr_leader == 1)

      - alert: HamgrGuestLost
        expr: max by (job, domain, primary) (hamgr_protection_info{phase="lost"} and on (job, instance) hamgr:believed)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.domain }} is lost: it is not running, and no usable copy of its memory is left"
          description: "Do not start it yet. Run hamgr explain {{ $labels.domain }} first."

      - alert: HamgrGuestNotRestored
        expr: max by (job, domain) (hamgr_protection_info{phase="recovering"} and on (job, instance) hamgr:believed)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The failover of {{ $labels.domain }} has not completed"
          description: "The new host has not confirmed that the guest is running. Run hamgr explain {{ $labels.domain }}."

      # These are the other guests that hamgr status calls down. Their phase is still protected or off.
      - alert: HamgrGuestDown
        expr: |
          max by (job, domain) (
            hamgr_problems{kind=~"waiting|start-failed"}
            unless on (job, instance, domain) hamgr_protection_info{phase=~"lost|recovering"}
            and on (job, instance) hamgr:believed
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.domain }} is down: its start has failed, or it waits for a host or another guest"
          description: "Run hamgr explain {{ $labels.domain }}."

      - alert: HamgrGuestWithoutReplica
        expr: max by (job, domain) (hamgr_protection_info{phase=~"solo|syncing"} and on (job, instance) hamgr:believed)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domain }} has had no replica for 30 minutes, and would not survive a host failure"
          description: "Run hamgr explain {{ $labels.domain }} to see why. The initial sync of a large disk can take this long."

      - alert: HamgrGuestUnprotected
        expr: max by (job, domain, primary) (hamgr_protection_ended and on (job, instance) hamgr:believed)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domain }} has been unprotected since it was shut down and started again"
          description: "Run hamgr protect {{ $labels.domain }}."

      - alert: HamgrGuestDegraded
        expr: max by (job, domain) (hamgr_protection_degraded == 1 and on (job, instance) hamgr:believed)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The protection of {{ $labels.domain }} is degraded"
          description: "Run hamgr status {{ $labels.domain }} to see why."

      - alert: HamgrGuestServiceFailed
        expr: max by (job, domain) (hamgr_protection_probe_failed == 1 and on (job, instance) hamgr:believed)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The health probe of {{ $labels.domain }} is failing"
          description: "Check the service inside the guest."

      - alert: HamgrGuestStartedTwice
        expr: max by (job, domain) (hamgr_protection_other_copies > 0 and on (job, instance) hamgr:believed)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A duplicate of {{ $labels.domain }} is running, isolated from the network"
          description: "Find its host with hamgr status {{ $labels.domain }}, and stop the duplicate there with virsh destroy."

      - alert: HamgrHostAway
        expr: |
          max by (job, node) (
            hamgr_node_alive unless on (job, instance, node) (hamgr_node_drained == 1 unless on (job, instance, node) hamgr_node_reported == 1)
            and on (job, instance) hamgr:believed
          ) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} is unreachable, and was not drained"
          description: "Check its guests with hamgr status. Repair and start the host; it rejoins automatically."

      - alert: HamgrHostReported
        expr: max by (job, node) (hamgr_node_reported == 1 and on (job, instance) hamgr:believed)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} was drained because a monitor reported it as failing"
          description: "See hamgr events for the report. When the host has recovered, run hamgr undrain {{ $labels.node }}."

      - alert: HamgrNoLeader
        expr: sum by (job) (hamgr_leader) == 0 unless on (job) hamgr:believed
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader, so no failover is possible"
          description: "More than half of the managers must be running and able to reach each other. See hamgr node list."

      - alert: HamgrNotMonitored
        expr: absent(hamgr_leader)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus receives no hamgr metrics from any host"
          description: "hamgr may be down on all hosts, or Prometheus's client certificate may have expired. Run hamgr status on a host."

      - alert: HamgrManagersShort
        expr: |
          max by (job) (
            (hamgr_managers_alive < hamgr_managers and hamgr_managers_alive <= floor(hamgr_managers / 2) + 1)
            and on (job, instance) hamgr:believed
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} managers are up: another failure would break the quorum"
          description: "Bring the other managers back, or run hamgr manager auto to let the cluster replace them."

      - alert: HamgrHostNeeded
        expr: |
          max by (job, node) (hamgr_node_needed == 1 and on (job, instance) hamgr:believed)
            unless on (job) (hamgr_managers_alive < hamgr_managers and on (job, instance) hamgr:believed)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Protected guests would not survive a failure of {{ $labels.node }}"
          description: "Run hamgr status for the reason. If too few hosts are managers, run hamgr manager auto."

      - alert: HamgrNoRoomForFailure
        expr: max by (job, node) (hamgr_node_failure_unplaced_guests > 0 and on (job, instance) hamgr:believed)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No N+1 capacity: after a failure of {{ $labels.node }}, some guests would have no replica"
          description: "No host would have enough memory for their replicas. hamgr status lists the guests. Add memory or a host."

      - alert: HamgrRehearsalFailed
        expr: max by (job, domain) (hamgr_protection_rehearsal_failed == 1 and on (job, instance) hamgr:believed)
        labels: {severity: warning}
        annotations:
          summary: "The replica of {{ $labels.domain }} failed its rehearsal"
          description: "Run hamgr status to see why. The alert resolves when hamgr rehearse succeeds."

      - alert: HamgrReplicaMismatch
        expr: max by (job, domain) (hamgr_protection_replica_mismatch == 1 and on (job, instance) hamgr:believed)
        labels: {severity: critical}
        annotations:
          summary: "The replica of {{ $labels.domain }} differs from the guest's disks"
          description: "A failover could resume the guest with wrong data. Run hamgr verify {{ $labels.domain }} again, and check the disks of both hosts."

      - alert: HamgrBackupProblem
        expr: max by (job, domain) (hamgr_protection_backup_problem == 1 and on (job, instance) hamgr:believed)
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.domain }} failed, or a backup is overdue"
          description: "Run hamgr alarm list for the reason."

      - alert: HamgrGuestDisksAtRisk
        expr: max by (job, kind, domain) (hamgr_problems{kind=~"diverged|older-disks"} and on (job, instance) hamgr:believed)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.domain }} has the problem {{ $labels.kind }}, and may lose writes"
          description: "Run hamgr disks {{ $labels.domain }}."

      - alert: HamgrDeviceFault
        expr: max by (job, node, kind, device) (hamgr_part_info{health=~"full|slow|stalled|failed"} and on (job, instance) hamgr:believed)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.kind }} device {{ $labels.device }} of {{ $labels.node }} is not working"
          description: "Run hamgr status for the cause, the affected guests and the advice."

      # This rule covers every kind of problem that the rules above do not, including those of later versions.
      - alert: HamgrProblem
        expr: |
          max by (job, kind, domain, node) (hamgr_problems{
            kind!~"lost|recovering|solo|syncing|unprotected|degraded|probe-failed|duplicate|host-down|witness-down|host-reported",
            kind!~"no-leader|last-vote|at-risk|no-capacity|rehearsal-failed|replica-mismatch|backup-failed|diverged|older-disks",
            kind!~"storage|state-disk|guest-network|waiting|start-failed"
          } and on (job, instance) hamgr:believed)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domain }} {{ $labels.node }} has had the problem {{ $labels.kind }} for 30 minutes"
          description: "Run hamgr status for the cause and the advice."

      - alert: HamgrCheckpointsLate
        expr: max by (job, domain) (hamgr_checkpoint_commit_p99_seconds) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Checkpoints of {{ $labels.domain }} take {{ $value | humanizeDuration }}, which delays its responses"
          description: "Check the network between the guest's host and its backup host, and the disks of the backup host."

      - alert: HamgrDiskFull
        expr: hamgr_disk_dir_free_bytes / hamgr_disk_dir_size_bytes < 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value | humanizePercentage }} free in disk_dir"
          description: "When it is full, guests lose their replicas on this host. Free some space, or drain the host."

      - alert: HamgrPoolFull
        expr: hamgr_pool_free_bytes / hamgr_pool_size_bytes < 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value | humanizePercentage }} free in pool {{ $labels.pool }}"
          description: "When it is full, the guests in this pool lose their replicas on this host. Free some space."
