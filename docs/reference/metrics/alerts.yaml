# Alert rules for vastskyd. List this file under rule_files: in prometheus.yml.
#
# `critical`: I/O is blocked or failing, or data is at risk. `warning`: investigate within a day.
groups:
  - name: vastsky-cluster
    rules:
      - alert: VastskyProblem
        # Two kinds are expected while a host is offline for maintenance.
        expr: >-
          max without (instance) (vastsky_problems{severity!="info"}
          unless (vastsky_problems{kind=~"volume-degraded|manager-away"}
          and on (job) (vastsky_node_up == 0 and vastsky_node_maintenance == 1))) > 0
        for: 5m
        labels:
          severity: '{{ if eq $labels.severity "error" }}critical{{ else }}warning{{ end }}'
        annotations:
          summary: "The cluster has a problem: {{ $labels.kind }} ({{ $value }})"
          description: Run `vastskyctl status` for details. vastskyd(8) explains the kinds.

      - alert: VastskyClusterDown
        expr: >-
          group by (job) (up{job=~"(?i).*vastsky.*"} or (up and on (job) last_over_time(vastsky_build_info[1d])))
          unless on (job) vastsky_manager_recovery_mode
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: No manager of {{ $labels.job }} can be scraped
          description: The cluster may be down, and most other alerts cannot fire. Check the manager's host, and vastskyd on it.

      - alert: VastskyHostNotScraped
        # Suppressed while as many hosts are offline for maintenance.
        expr: >-
          (up{job=~"(?i).*vastsky.*"} or (up and on (job) last_over_time(vastsky_build_info[1d]))) == 0
          unless on (job)
          count by (job) (up == 0) <= count by (job) (vastsky_node_up == 0 and vastsky_node_maintenance == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Host {{ $labels.instance }} cannot be scraped
          description: Check the host, vastskyd on it, and the [metrics] table of its configuration.

      - alert: VastskyManagerAway
        expr: avg by (job) (vastsky_manager_reachable) < 0.5
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Most hosts cannot reach the manager
          description: Commands, failovers and rebuilds are blocked. Start the manager's host, or vastskyd on it, or let a standby manager take over.

      - alert: VastskyStandbyManagerOutdated
        expr: >-
          max without (state) (vastsky_standby_manager_copy_state{state!="synchronized"})
          unless on (job, node) vastsky_node_maintenance == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The standby manager {{ $labels.node }} has no current copy of the records
          description: It cannot take over safely. Start it, or see `vastskyctl status`.

      - alert: VastskyDatabaseLost
        expr: vastsky_manager_recovery_mode == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The manager on {{ $labels.instance }} has lost its database
          description: Repairs are blocked until `vastskyctl cluster recover` has rebuilt it from the disks.

      - alert: VastskyNodeAway
        expr: vastsky_node_up == 0 unless on (node) vastsky_node_maintenance == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} is unreachable
          description: Its replicas are rebuilt after the rebuild delay, or immediately with `vastskyctl node fail {{ $labels.node }}`.

      - alert: VastskyCertificateEnds
        expr: vastsky_node_certificate_expiry_timestamp_seconds - time() < 365 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The certificate of node {{ $labels.node }} expires in {{ $value | humanizeDuration }}
          description: Automatic renewal has failed. `vastskyctl status` shows the reason.

      - alert: VastskySpaceLow
        expr: vastsky_cluster_free_bytes < 0.1 * vastsky_cluster_capacity_bytes
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Less than 10% of the cluster's capacity is free
          description: Rebuilds and snapshots need free space. Enrol disks, or delete volumes.

  - name: vastsky-volumes
    rules:
      - alert: VastskyWritesWait
        expr: >-
          max by (volume, volume_id) (
          vastsky_local_volume_state{state="stalled"} or vastsky_volume_health{health="stalled"}
          ) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Writes to volume {{ $labels.volume }} are blocked
          description: Run `vastskyctl volume show {{ $labels.volume }}` for the cause.

      - alert: VastskyWritesPaused
        # Guests usually time out after 30 s. VastskyWritesWait covers a pause while it lasts.
        expr: >-
          vastsky_volume_longest_pause_seconds > 25
          unless on (volume_id) vastsky_local_volume_state{state="stalled"}
        labels:
          severity: warning
        annotations:
          summary: I/O to volume {{ $labels.volume }} was paused for {{ $value | humanizeDuration }}
          description: Its users may have timed out. On {{ $labels.instance }}, `journalctl -u vastskyd -g paused` shows the stages.

      - alert: VastskyVolumeUnavailable
        expr: vastsky_volume_health{health="unavailable"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Volume {{ $labels.volume }} is unavailable
          description: No in-sync replica is reachable, or the head cannot use it. `vastskyctl volume show {{ $labels.volume }}` shows what is missing.

      - alert: VastskyVolumeUnknown
        expr: vastsky_volume_health{health="unknown"} == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The health of volume {{ $labels.volume }} is unknown
          description: Its current or last head is unreachable. `vastskyctl volume failover {{ $labels.volume }} HEAD` moves it to another head.

      - alert: VastskyVolumeDegraded
        # Suppressed while a host is offline for maintenance.
        expr: >-
          vastsky_volume_health{health="degraded"} == 1
          unless on () (vastsky_node_up == 0 and vastsky_node_maintenance == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Volume {{ $labels.volume }} is degraded
          description: Another failure may make it unavailable. `vastskyctl volume show {{ $labels.volume }}` shows the missing replica.

      - alert: VastskyNoRoomForRebuild
        expr: vastsky_volume_lacks_rebuild_room == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: There is no host or space to rebuild volume {{ $labels.volume }}
          description: Enrol a disk on a node that has no replica of this volume.

      - alert: VastskyRebuildStuck
        expr: >-
          changes(vastsky_job_done_bytes{kind="rebuild"}[15m]) == 0
          unless on (instance)
          sum by (instance) (changes(vastsky_job_done_bytes{kind="rebuild"}[15m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The rebuild of volume {{ $labels.about }} is not progressing
          description: It is not queued behind another rebuild. See `vastskyctl job list --running`.

      - alert: VastskyPoolFull
        expr: vastsky_volume_pool_lacks_room == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The thin pool of volume {{ $labels.volume }} is nearly full
          description: Writes block when it is full. Delete snapshots, or enrol disks.

      - alert: VastskyServiceDown
        # The state is not a label, so that a change between these states does not restart the timer.
        expr: max without (state) (vastsky_service_state{kind!="store", state=~"failed|stalled|starting"}) == 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: Volume {{ $labels.volume }} is not being served ({{ $labels.kind }})
          description: Its clients are blocked. `vastskyctl volume show {{ $labels.volume }}` shows the cause.

      - alert: VastskyShareSpaceLow
        expr: vastsky_service_used_bytes > 9 * vastsky_service_free_bytes
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Less than 10% of {{ $labels.kind }} {{ $labels.volume }} is free
          description: Delete files, or run `vastskyctl volume grow {{ $labels.volume }} SIZE`.

  - name: vastsky-object-stores
    rules:
      - alert: VastskyStoreDown
        expr: max without (state) (vastsky_store_state{state=~"failed|starting"}) == 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: Object store {{ $labels.store }} does not answer
          description: Run `vastskyctl objects show {{ $labels.store }}` for the cause.

      - alert: VastskyStoreDegraded
        expr: vastsky_store_state{state="degraded"} == 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: Object store {{ $labels.store }} is degraded
          description: Some reads or writes may fail. `vastskyctl objects show {{ $labels.store }}` shows the affected sets.

      - alert: VastskyStoreErrors
        expr: rate(vastsky_store_request_errors_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: S3 requests to the gateway of volume {{ $labels.volume }} keep failing
          description: On {{ $labels.instance }}, see `journalctl -u vastsky-gateway@{{ $labels.volume_id }}`.

      - alert: VastskyStoreSpaceLow
        # Counts only the sets that accept new files.
        expr: >-
          sum by (job, store) (vastsky_store_free_bytes
          * on (job, volume_id) group_left (store) sgn(vastsky_store_set_weight))
          < 0.1 * sum by (job, store) (vastsky_store_size_bytes
          * on (job, volume_id) group_left (store) sgn(vastsky_store_set_weight))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Less than 10% of object store {{ $labels.store }} is free
          description: Grow a set's volume, or run `vastskyctl objects set add {{ $labels.store }} SIZE`.

      - alert: VastskyStoreIndexFull
        expr: vastsky_store_free_bytes{part="index"} < 0.2 * vastsky_store_size_bytes
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Less than 20% of the index volume {{ $labels.volume }} is free
          description: The store fails when it is full. Run `vastskyctl volume grow {{ $labels.volume }} SIZE`.

  - name: vastsky-backups
    rules:
      - alert: VastskyBackupFailed
        expr: vastsky_backup_failures > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The backup of volume {{ $labels.volume }} to {{ $labels.target }} has failed
          description: Earlier backups are intact. `vastskyctl backup status {{ $labels.volume }}` shows the cause.

      - alert: VastskyBackupLate
        expr: vastsky_backup_late == 1 unless vastsky_backup_failures > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The backup of volume {{ $labels.volume }} to {{ $labels.target }} is overdue
          description: It is queued or still running. See `vastskyctl job list --running`.

      - alert: VastskyStandbyLate
        expr: vastsky_standby_late == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The data of standby volume {{ $labels.volume }} is outdated
          description: Its updates or its original's backups have stopped. See `vastskyctl backup status` at both sites.

      - alert: VastskyBackupDamaged
        expr: vastsky_backup_damaged == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The backups of volume {{ $labels.volume }} on {{ $labels.target }} are damaged
          description: Run `vastskyctl backup verify {{ $labels.volume }} --from {{ $labels.target }} --repair`, and then create a backup.

      - alert: VastskyBackupPruneFailed
        expr: vastsky_backup_prune_failed == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The backups of volume {{ $labels.volume }} on {{ $labels.target }} were not pruned
          description: The target fills up meanwhile. `vastskyctl backup status {{ $labels.volume }}` shows the cause.

  - name: vastsky-disks
    rules:
      - alert: VastskyDiskFailed
        expr: vastsky_disk_state{state=~"failed|missing"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Disk {{ $labels.node }}:{{ $labels.disk }} is {{ $labels.state }}
          description: Its replicas are rebuilt automatically. Remove it with `vastskyctl disk retire`, and enrol a replacement.

      - alert: VastskyDiskFailing
        expr: vastsky_disk_state{state="failing"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Disk {{ $labels.node }}:{{ $labels.disk }} is predicted to fail
          description: It is being evacuated. Run `vastskyctl disk retire` before unplugging it.

      - alert: VastskyDiskSlow
        expr: vastsky_disk_slow == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Disk {{ $labels.node }}:{{ $labels.disk }} has a latency of a second or more
          description: It slows its volumes down. `vastskyctl disk retire` moves its replicas to other disks.
