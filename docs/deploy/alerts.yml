# Alert rules for Shardy. docs/how-to/monitoring.md gives the remedy for each, and alerts_test.yml tests them.
groups:
  - name: shardy
    rules:
      - alert: ShardyDown
        expr: up{job=~"shardy.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Prometheus cannot scrape the orchestrator."}
      - alert: ShardyUnresponsive
        expr: shardy_projection_position{projection="metrics"} unless on (job, instance) shardy_slots_waiting
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "The orchestrator runs, but its dispatcher does not answer."}
      - alert: ShardyNotReady
        expr: shardy_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The orchestrator fails its readiness check."}
      - alert: ShardyLogUnavailable
        expr: shardy_log_away == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The event log is unavailable, so all work waits."}
      - alert: ShardyBlobStoreUnavailable
        expr: shardy_blob_store_unavailable == 1
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "The blob store is unavailable."}
      - alert: ShardyBlobErrors
        expr: increase(shardy_blob_errors_total{kind="corrupt"}[15m]) > 0 or increase(shardy_blob_errors_total[15m]) > 10
        labels: {severity: warning}
        annotations: {summary: "The blob store returns errors or corrupt content."}
      - alert: ShardyStalled
        expr: |
          sum by (job) (shardy_slots_waiting) > 0
          and sum by (job) (shardy_workers_idle) > 0
          unless sum by (job) (increase(shardy_jobs_decided_total[10m])) > 0
          unless max by (job) (shardy_tenants_suspended) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Jobs wait, workers are idle, and nothing is decided."}
      - alert: ShardyTenantSuspended
        expr: max by (job) (shardy_tenants_suspended) > 0 and sum by (job) (shardy_slots_waiting) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "A tenant's jobs wait because it has reached a quota."}
      - alert: ShardyNoWorkers
        expr: sum by (job) (shardy_slots_waiting) > 0 unless sum by (job) (shardy_workers_willing) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Jobs wait, and no worker accepts tasks."}
      - alert: ShardyOldJob
        expr: max by (job) (shardy_oldest_job_age_seconds) > 6 * 3600
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A job has been open for more than six hours."}
      - alert: ShardyDeadLetters
        expr: max by (job) (shardy_dead_letters_open) > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "Dead letters wait to be requeued or discarded."}
      - alert: ShardyWrongVerdicts
        expr: max by (job) (increase(shardy_votes_refuted_total[1h]) + increase(shardy_verdicts_corrected_total[1h])) > 0
        labels: {severity: warning}
        annotations: {summary: "The referee has found that workers agreed on a wrong result."}
      - alert: ShardyShardsWithoutOwner
        expr: sum by (job) (shardy_cluster_shards_owned) < max by (job) (shardy_cluster_shards)
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Some shards belong to no member that Prometheus reaches."}
      - alert: ShardyMemberMissing
        expr: max by (job) (shardy_cluster_members) < count by (job) (up)
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The cluster has fewer members than Prometheus has targets."}
      - alert: ShardyProjectionBehind
        expr: shardy_projection_lag_seconds > 60
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A projection is more than a minute behind the log."}
      - alert: ShardyNotSigning
        expr: shardy_log_tree_stopped == 1
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "The orchestrator signs no checkpoints."}
      - alert: ShardyDiskFilling
        # The forecast notices a new load only after a day, so a disk that is mostly used is also judged by six hours.
        expr: |
          shardy_disk_time_until_full_seconds / 86400 < 3
          or (
            shardy_disk_free_bytes / (-deriv(shardy_disk_free_bytes[6h]) > 0) / 86400 < 3
            and shardy_disk_free_bytes / shardy_disk_size_bytes < 0.4
          )
        for: 30m
        labels: {severity: warning}
        annotations: {summary: 'The disk of the {{ $labels.directory }} directory will be full in {{ printf "%.1f" $value }} days.'}
      - alert: ShardyDiskAlmostFull
        expr: shardy_disk_free_bytes / shardy_disk_size_bytes < 0.05
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Less than 5% of a disk is free."}
      - alert: ShardyDiskFull
        expr: shardy_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Uploads and new work are refused for lack of disk space."}
      - alert: ShardyHorizonFailing
        expr: shardy_horizon_failing == 1
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "Old history cannot be dropped, so the log keeps growing."}
      - alert: ShardyAPIErrors
        expr: |
          sum by (job) (rate(shardy_api_requests_total{code=~"internal|unknown|unavailable|data_loss"}[5m]))
          / sum by (job) (rate(shardy_api_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "More than 5% of the API's calls fail on the server."}
      - alert: ShardyCertificateExpiring
        expr: shardy_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "A TLS certificate expires within 14 days."}
      - alert: ShardyReloadFailed
        expr: shardy_config_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A changed file is invalid, so its previous content stays in force."}
      - alert: ShardyBackupOld
        expr: time() - max by (job) (shardy_backup_last_success_timestamp_seconds) > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "No backup has succeeded in the last two days."}
      - alert: ShardyBackupFailing
        expr: max by (job) (shardy_backup_unfinished_runs) > 1 # One run may be in progress.
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "Backups fail, and the destination may be damaged."}
      - alert: ShardyDeletionStuck
        expr: max by (job) (shardy_deletion_running) == 1
        for: 2h
        labels: {severity: warning}
        annotations: {summary: "A deletion has not finished for two hours."}
      - alert: ShardyLedgerFailed
        expr: shardy_ledger_failed == 1 or shardy_settlement_failed == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The ledger or settlement has stopped permanently."}
      - alert: ShardyLedgerStalled
        expr: shardy_ledger_pending_age_seconds > 60
        for: 4m
        labels: {severity: critical}
        annotations: {summary: "A ledger transaction has waited five minutes for a block."}
      - alert: ShardyCannotPay
        expr: shardy_settlement_poor == 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The orchestrator's balance is too low to pay its workers."}
      - alert: ShardyMeshUnreachable
        expr: shardy_mesh_unreachable == 1
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "Other orchestrators cannot connect to this one."}
