# For promtool test rules: the alerts whose expressions are more than a threshold.
rule_files: [../../../packaging/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'peregrine_cluster_peers{instance="a"}', values: 2x5 1x20}
      - {series: 'peregrine_cluster_peers{instance="b"}', values: 2x5 1 2x20}
      - {series: 'peregrine_disk_size_bytes{instance="a"}', values: 1000x30}
      - {series: 'peregrine_disk_free_bytes{instance="a"}', values: 390-5x30}
      - {series: 'peregrine_disk_size_bytes{instance="b"}', values: 1000x30}
      - {series: 'peregrine_disk_free_bytes{instance="b"}', values: 200x30}
      - {series: 'jetstream_consumer_num_pending{instance="a"}', values: 20000+100x30}
      - {series: 'jetstream_consumer_num_pending{instance="b"}', values: 20000-100x30}
      - {series: 'gnatsd_varz_connections{instance="b"}', values: 5x30}
      - {series: 'gnatsd_varz_max_connections{instance="b"}', values: 0x30}
      - {series: 'peregrine_meta_has_leader{instance="a"}', values: 1x30}
      - {series: 'peregrine_streams_leaderless{instance="a"}', values: 0x15 2x15}
      - {series: 'peregrine_meta_has_leader{instance="b"}', values: 1x19 0 1x10}
      - {series: 'peregrine_streams_leaderless{instance="b"}', values: 0x30}
      - {series: 'peregrine_replicated_streams_degraded{instance="a"}', values: 1x30}
      - {series: 'peregrine_replicated_streams_degraded{instance="b"}', values: 0x10 1x20}
      - {series: 'peregrine_repairs_total{instance="a"}', values: 0x10 1x20}
      - {series: 'peregrine_repairs_total{instance="b"}', values: 3x30}
      - {series: 'peregrine_store_damage_total{instance="a"}', values: 0x10 1x20}
      - {series: 'peregrine_store_read_errors_total{instance="a"}', values: 0x15 9x15}
      - {series: 'peregrine_store_read_errors_total{instance="b"}', values: 9x30}
      - {series: 'peregrine_messages_lost_total{instance="a"}', values: 0x10 4x20}
      - {series: 'peregrine_messages_lost_total{instance="b"}', values: 0x30}
      - {series: 'peregrine_rescues_total{instance="a"}', values: _x10 1x20}
      - {series: 'peregrine_rescues_total{instance="b"}', values: 0x30}
      - {series: 'peregrine_consumer_dead_letters_stored_total{instance="a"}', values: 0x15 1x15}
      - {series: 'peregrine_consumer_dead_letters_stored_total{instance="b"}', values: 7x30}
      - {series: 'peregrine_source_missed_messages_total{instance="a"}', values: _x15 3x15}
      - {series: 'peregrine_source_missed_messages_total{instance="b"}', values: 3x30}
      - {series: 'peregrine_mirror_missed_messages_total{instance="b"}', values: _x15 0x15}
      - {series: 'peregrine_mirror_missed_messages_total{instance="c"}', values: 0x15 3x15}
      - {series: 'peregrine_backup_failing{instance="a"}', values: 0 1x30}
      - {series: 'peregrine_backup_failing{instance="b"}', values: 0x18 1x3 0x9}
      - {series: 'peregrine_backup_damage_total{instance="a"}', values: 0x15 1x15}
      - {series: 'peregrine_backup_damage_total{instance="b"}', values: 0x30}
      - {series: 'peregrine_backup_age_seconds{instance="a"}', values: 0+60x30}
      - {series: 'peregrine_backup_interval_seconds{instance="a"}', values: 60x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PeregrineBackupBehind", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineBackupFails", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineBackupDamaged", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineLostPeer", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineDiskFilling", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineConsumerFallingBehind", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineDeadLettersArrive", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineNoLeader", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineReplicaBehind", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineRepairs", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineDamage", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineReadErrors", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineMessagesLost", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineRescue", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineCopyHasGap", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineCopyHasGap", instance="c"}', value: 1}
