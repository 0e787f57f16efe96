# Run with `promtool test rules alerts_test.yml`. In each test, an alert must fire for the deployments whose names
# contain "bad", and for no other.
rule_files: [alerts.yml]

tests:
  - name: ShardyDown
    interval: 1m
    input_series:
      - {series: 'up{job="shardy-bad", instance="a"}', values: '0x10'}
      - {series: 'up{job="shardy-good", instance="a"}', values: '1 1 1 1 1 1 1 1 1 0 0'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyDown", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyUnresponsive
    interval: 1m
    input_series:
      - {series: 'shardy_projection_position{job="shardy-bad", instance="a", projection="metrics"}', values: '1x10'}
      - {series: 'shardy_projection_position{job="shardy-good", instance="a", projection="metrics"}', values: '1x10'}
      - {series: 'shardy_slots_waiting{job="shardy-good", instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyUnresponsive", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyNotReady
    interval: 1m
    input_series:
      - {series: 'shardy_ready{job="shardy-bad", instance="a"}', values: '0x10'}
      - {series: 'shardy_ready{job="shardy-good", instance="a"}', values: '1x7 0x2'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyNotReady", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyLogUnavailable
    interval: 1m
    input_series:
      - {series: 'shardy_log_away{job="shardy-bad", instance="a"}', values: '1x10'}
      - {series: 'shardy_log_away{job="shardy-good", instance="a"}', values: '0x9 1'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyLogUnavailable", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyBlobStoreUnavailable
    interval: 1m
    input_series:
      - {series: 'shardy_blob_store_unavailable{job="shardy-bad", instance="a"}', values: '1x10'}
      - {series: 'shardy_blob_store_unavailable{job="shardy-good", instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyBlobStoreUnavailable", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyBlobErrors
    interval: 1m
    input_series:
      - {series: 'shardy_blob_errors_total{job="shardy-bad", instance="a", kind="corrupt"}', values: '0x5 1x4'}
      - {series: 'shardy_blob_errors_total{job="shardy-good", instance="a", kind="read"}', values: '0x5 2x4'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyBlobErrors", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyStalled
    interval: 1m
    input_series:
      - {series: 'shardy_slots_waiting{job="shardy-bad", instance="a"}', values: '4x20'}
      - {series: 'shardy_workers_idle{job="shardy-bad", instance="b", tier="2"}', values: '2x20'}
      - {series: 'shardy_jobs_decided_total{job="shardy-bad", instance="a", outcome="verified"}', values: '9x20'}
      - {series: 'shardy_slots_waiting{job="shardy-bad-from-the-start", instance="a"}', values: '4x20'}
      - {series: 'shardy_workers_idle{job="shardy-bad-from-the-start", instance="a", tier="2"}', values: '2x20'}
      - {series: 'shardy_slots_waiting{job="shardy-deciding", instance="a"}', values: '4x20'}
      - {series: 'shardy_workers_idle{job="shardy-deciding", instance="a", tier="2"}', values: '2x20'}
      - {series: 'shardy_jobs_decided_total{job="shardy-deciding", instance="a", outcome="verified"}', values: '0+1x20'}
      - {series: 'shardy_slots_waiting{job="shardy-long-tasks", instance="a"}', values: '4x20'}
      - {series: 'shardy_workers_idle{job="shardy-long-tasks", instance="a", tier="2"}', values: '0x20'}
      - {series: 'shardy_slots_waiting{job="shardy-quota", instance="a"}', values: '4x20'}
      - {series: 'shardy_workers_idle{job="shardy-quota", instance="a", tier="2"}', values: '2x20'}
      - {series: 'shardy_tenants_suspended{job="shardy-quota", instance="a"}', values: '1x20'}
      - {series: 'shardy_slots_waiting{job="shardy-no-work", instance="a"}', values: '0x20'}
      - {series: 'shardy_workers_idle{job="shardy-no-work", instance="a", tier="2"}', values: '2x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyStalled", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}, {labels: '{job="shardy-bad-from-the-start"}', value: 1}]
  - name: ShardyTenantSuspended
    interval: 1m
    input_series:
      - {series: 'shardy_tenants_suspended{job="shardy-bad", instance="a"}', values: '1x20'}
      - {series: 'shardy_slots_waiting{job="shardy-bad", instance="a"}', values: '4x20'}
      - {series: 'shardy_tenants_suspended{job="shardy-good", instance="a"}', values: '1x20'}
      - {series: 'shardy_slots_waiting{job="shardy-good", instance="a"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyTenantSuspended", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyNoWorkers
    interval: 1m
    input_series:
      - {series: 'shardy_slots_waiting{job="shardy-bad", instance="a"}', values: '4x20'}
      - {series: 'shardy_slots_waiting{job="shardy-good", instance="a"}', values: '4x20'}
      - {series: 'shardy_workers_willing{job="shardy-good", instance="b", tier="1"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyNoWorkers", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyOldJob
    interval: 1m
    input_series:
      - {series: 'shardy_oldest_job_age_seconds{job="shardy-bad", instance="a"}', values: '22000+60x10'}
      - {series: 'shardy_oldest_job_age_seconds{job="shardy-good", instance="a"}', values: '0+60x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyOldJob", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyDeadLetters
    interval: 1m
    input_series:
      - {series: 'shardy_dead_letters_open{job="shardy-bad", instance="a"}', values: '3x70'}
      - {series: 'shardy_dead_letters_open{job="shardy-good", instance="a"}', values: '3x30 0x39'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyDeadLetters", alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyWrongVerdicts
    interval: 1m
    input_series:
      - {series: 'shardy_votes_refuted_total{job="shardy-bad", instance="a"}', values: '0x5 1x4'}
      - {series: 'shardy_votes_refuted_total{job="shardy-good", instance="a"}', values: '5x10'}
      - {series: 'shardy_verdicts_corrected_total{job="shardy-bad", instance="a"}', values: '0x10'}
      - {series: 'shardy_verdicts_corrected_total{job="shardy-good", instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyWrongVerdicts", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyShardsWithoutOwner
    interval: 1m
    input_series:
      - {series: 'shardy_cluster_shards{job="shardy-bad", instance="a"}', values: '256x10'}
      - {series: 'shardy_cluster_shards{job="shardy-good", instance="a"}', values: '256x10'}
      - {series: 'shardy_cluster_shards_owned{job="shardy-bad", instance="a"}', values: '128x10'}
      - {series: 'shardy_cluster_shards_owned{job="shardy-good", instance="a"}', values: '128x10'}
      - {series: 'shardy_cluster_shards_owned{job="shardy-good", instance="b"}', values: '128x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyShardsWithoutOwner", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyMemberMissing
    interval: 1m
    input_series:
      - {series: 'shardy_cluster_members{job="shardy-bad", instance="a"}', values: '1x20'}
      - {series: 'shardy_cluster_members{job="shardy-good", instance="a"}', values: '2x20'}
      - {series: 'up{job="shardy-bad", instance="a"}', values: '1x20'}
      - {series: 'up{job="shardy-good", instance="a"}', values: '1x20'}
      - {series: 'up{job="shardy-bad", instance="b"}', values: '1x20'}
      - {series: 'up{job="shardy-good", instance="b"}', values: '1x20'}
      - {series: 'up{job="shardy-standalone", instance="a"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyMemberMissing", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyProjectionBehind
    interval: 1m
    input_series:
      - {series: 'shardy_projection_lag_seconds{job="shardy-bad", instance="a", projection="read-model"}', values: '90x20'}
      - {series: 'shardy_projection_lag_seconds{job="shardy-good", instance="a", projection="read-model"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyProjectionBehind", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyNotSigning
    interval: 1m
    input_series:
      - {series: 'shardy_log_tree_stopped{job="shardy-bad", instance="a"}', values: '1x10'}
      - {series: 'shardy_log_tree_stopped{job="shardy-good", instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyNotSigning", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyDiskFilling
    interval: 1m
    input_series:
      - {series: 'shardy_disk_time_until_full_seconds{job="shardy-bad", instance="a", directory="data"}', values: '216000x60'}
      - {series: 'shardy_disk_time_until_full_seconds{job="shardy-good", instance="a", directory="data"}', values: '300000x60'}
      - {series: 'shardy_disk_time_until_full_seconds{job="shardy-good", instance="a", directory="log"}', values: '+Inf+0x60'}
    alert_rule_test:
      - alertname: ShardyDiskFilling
        eval_time: 60m
        exp_alerts:
          - exp_labels: {job: shardy-bad, instance: a, directory: data, severity: warning}
            exp_annotations: {summary: "The disk of the data directory will be full in 2.5 days."}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyDiskFilling", alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyDiskFilling without a forecast
    interval: 1m
    input_series:
      - {series: 'shardy_disk_free_bytes{job="shardy-bad", instance="a", directory="data"}', values: '3000-1x60'}
      - {series: 'shardy_disk_free_bytes{job="shardy-good", instance="a", directory="data"}', values: '3000+1x60'}
      - {series: 'shardy_disk_size_bytes{job="shardy-bad", instance="a", directory="data"}', values: '10000x60'}
      - {series: 'shardy_disk_size_bytes{job="shardy-good", instance="a", directory="data"}', values: '10000x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyDiskFilling", alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyHorizonFailing
    interval: 1m
    input_series:
      - {series: 'shardy_horizon_failing{job="shardy-bad", instance="a"}', values: '1x70'}
      - {series: 'shardy_horizon_failing{job="shardy-good", instance="a"}', values: '1x30 0x10 1x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyHorizonFailing", alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyDiskAlmostFull
    interval: 1m
    input_series:
      - {series: 'shardy_disk_free_bytes{job="shardy-bad", instance="a", directory="data"}', values: '4x10'}
      - {series: 'shardy_disk_free_bytes{job="shardy-good", instance="a", directory="data"}', values: '6x10'}
      - {series: 'shardy_disk_size_bytes{job="shardy-bad", instance="a", directory="data"}', values: '100x10'}
      - {series: 'shardy_disk_size_bytes{job="shardy-good", instance="a", directory="data"}', values: '100x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyDiskAlmostFull", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyDiskFull
    interval: 1m
    input_series:
      - {series: 'shardy_disk_full{job="shardy-bad", instance="a"}', values: '1x10'}
      - {series: 'shardy_disk_full{job="shardy-good", instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyDiskFull", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyAPIErrors
    interval: 1m
    input_series:
      - {series: 'shardy_api_requests_total{job="shardy-bad", instance="a", code="ok"}', values: '0+80x20'}
      - {series: 'shardy_api_requests_total{job="shardy-good", instance="a", code="ok"}', values: '0+80x20'}
      - {series: 'shardy_api_requests_total{job="shardy-bad", instance="a", code="internal"}', values: '0+20x20'}
      - {series: 'shardy_api_requests_total{job="shardy-good", instance="a", code="unauthenticated"}', values: '0+20x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyAPIErrors", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'shardy_certificate_expiry_timestamp_seconds{job="shardy-bad", instance="a", listener="api"}', values: '864000x70'}
      - {series: 'shardy_certificate_expiry_timestamp_seconds{job="shardy-good", instance="a", listener="api"}', values: '8640000x70'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyCertificateExpiring", alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyReloadFailed
    interval: 1m
    input_series:
      - {series: 'shardy_config_reload_failed{job="shardy-bad", instance="a", file="tokens"}', values: '1x10'}
      - {series: 'shardy_config_reload_failed{job="shardy-good", instance="a", file="tokens"}', values: '1 0x9'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyReloadFailed", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyBackupOld
    interval: 1m
    input_series:
      - {series: 'shardy_backup_last_success_timestamp_seconds{job="shardy-bad", instance="a"}', values: '-200000x70'}
      - {series: 'shardy_backup_last_success_timestamp_seconds{job="shardy-good", instance="a"}', values: '-80000x70'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyBackupOld", alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyBackupFailing
    interval: 1m
    input_series:
      - {series: 'shardy_backup_unfinished_runs{job="shardy-bad", instance="a"}', values: '2x40'}
      - {series: 'shardy_backup_unfinished_runs{job="shardy-good", instance="a"}', values: '1x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyBackupFailing", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyDeletionStuck
    interval: 1m
    input_series:
      - {series: 'shardy_deletion_running{job="shardy-bad", instance="a"}', values: '1x130'}
      - {series: 'shardy_deletion_running{job="shardy-good", instance="a"}', values: '1x60 0x5 1x63'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyDeletionStuck", alertstate="firing"})
        eval_time: 130m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyLedgerFailed
    interval: 1m
    input_series:
      - {series: 'shardy_ledger_failed{job="shardy-bad", instance="a"}', values: '0x10'}
      - {series: 'shardy_ledger_failed{job="shardy-good", instance="a"}', values: '0x10'}
      - {series: 'shardy_settlement_failed{job="shardy-bad", instance="a"}', values: '1x10'}
      - {series: 'shardy_settlement_failed{job="shardy-good", instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyLedgerFailed", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyLedgerStalled
    interval: 1m
    input_series:
      - {series: 'shardy_ledger_pending_age_seconds{job="shardy-bad", instance="a"}', values: '0+60x10'}
      - {series: 'shardy_ledger_pending_age_seconds{job="shardy-good", instance="a"}', values: '3x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyLedgerStalled", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyCannotPay
    interval: 1m
    input_series:
      - {series: 'shardy_settlement_poor{job="shardy-bad", instance="a"}', values: '1x20'}
      - {series: 'shardy_settlement_poor{job="shardy-good", instance="a"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyCannotPay", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
  - name: ShardyMeshUnreachable
    interval: 1m
    input_series:
      - {series: 'shardy_mesh_unreachable{job="shardy-bad", instance="a"}', values: '1x40'}
      - {series: 'shardy_mesh_unreachable{job="shardy-good", instance="a"}', values: '0x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="ShardyMeshUnreachable", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{job="shardy-bad"}', value: 1}]
