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
      - {series: 'peregrine_start_time_seconds{instance="a"}', values: _x10 590x20}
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

  # Server a has losses of consumers and sources without series. Server b has series for them, and gets one alert for each.
  - interval: 1m
    input_series:
      - {series: 'peregrine_dead_letters_stored_total{instance="a", pod="nats-0"}', values: 0x15 1x15}
      - {series: 'peregrine_dead_letters_lost_total{instance="a"}', values: 0x15 1x15}
      - {series: 'peregrine_origins_missed_messages_total{instance="a"}', values: 0x15 1x15}
      - {series: 'peregrine_consumers_dead_letters_refused{instance="a"}', values: 1x30}
      - {series: 'peregrine_consumers_longest_stall_seconds{instance="a"}', values: 0+60x30}
      - {series: 'peregrine_consumers_longest_key_stuck_seconds{instance="a"}', values: 0+60x30}
      - {series: 'peregrine_dead_letters_stored_total{instance="b"}', values: 0x15 1x15}
      - {series: 'peregrine_consumer_dead_letters_stored_total{instance="b", server_name="n1", stream_name="S", consumer_name="c"}', values: 0x15 1x15}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PeregrineDeadLettersArrive", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineDeadLettersLost", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineCopyHasGap", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineDeadLettersRefused", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineConsumerStalled", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineKeyStuck", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineDeadLettersArrive", instance="b"}', value: 1}
    alert_rule_test:
      - alertname: PeregrineDeadLettersArrive
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, pod: nats-0}
            exp_annotations:
              summary: Messages of a consumer on nats-0 have become dead letters
              description: &advice The headers of each dead letter name the cause. Fix it, and redrive the messages.
              runbook: &runbook docs/operations.md#dead-letters-wait
          - exp_labels: {severity: warning, instance: b, server_name: n1, stream_name: S, consumer_name: c}
            exp_annotations:
              summary: Messages of consumer c of stream S on n1 have become dead letters
              description: *advice
              runbook: *runbook

  # Elections, a restart and a failed scrape, each after two hours.
  - interval: 1m
    input_series:
      # The meta leader changes while a consumer falls behind.
      - {series: 'jetstream_consumer_num_pending{instance="a", meta_leader="n0"}', values: 0x109 20000+100x10 stale}
      - {series: 'jetstream_consumer_num_pending{instance="a", meta_leader="n1"}', values: _x121 21100+100x10}
      # A stream moves to b with old losses, and to c, which loses another letter before the first scrape.
      - {series: 'peregrine_consumer_dead_letters_lost_total{instance="b"}', values: _x125 7x5}
      - {series: 'peregrine_dead_letters_lost_total{instance="b"}', values: 0x130}
      - {series: 'peregrine_consumer_dead_letters_lost_total{instance="c"}', values: _x125 8x5}
      - {series: 'peregrine_dead_letters_lost_total{instance="c"}', values: 0x124 1x5}
      # After its restart, d loses as many messages as before.
      - {series: 'peregrine_messages_lost_total{instance="d"}', values: 1x130}
      - {series: 'peregrine_start_time_seconds{instance="d"}', values: 0x124 7490x5}
      # Old losses do not fire again because one scrape has failed.
      - {series: 'peregrine_messages_lost_total{instance="e"}', values: 1x69 stale 1x59}
      - {series: 'peregrine_mirror_missed_messages_total{instance="e"}', values: 3x119 stale 3x9}
      - {series: 'peregrine_start_time_seconds{instance="e"}', values: 0x130}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 130m
        exp_samples:
          - {labels: '{alertname="PeregrineConsumerFallingBehind", instance="a"}', value: 1}
          - {labels: '{alertname="PeregrineDeadLettersLost", instance="c"}', value: 1}
          - {labels: '{alertname="PeregrineMessagesLost", instance="d"}', value: 1}

  # The peer of a has been down for two hours. That of b was stopped and then removed, and that of c the other way round.
  - interval: 1m
    input_series:
      - {series: 'peregrine_cluster_peers{instance="a"}', values: 3x10 2x120}
      - {series: 'peregrine_meta_servers{instance="a"}', values: 4x130}
      - {series: 'peregrine_meta_servers_offline{instance="a"}', values: 0x10 1x120}
      - {series: 'peregrine_cluster_peers{instance="b"}', values: 3x110 2x20}
      - {series: 'peregrine_meta_servers{instance="b"}', values: 4x120 3x10}
      - {series: 'peregrine_meta_servers_offline{instance="b"}', values: 0x110 1x9 0x10}
      - {series: 'peregrine_cluster_peers{instance="c"}', values: 3x80 2x50}
      - {series: 'peregrine_meta_servers{instance="c"}', values: 4x60 3x70}
      - {series: 'peregrine_meta_servers_offline{instance="c"}', values: 0x130}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 130m
        exp_samples:
          - {labels: '{alertname="PeregrineLostPeer", instance="a"}', value: 1}
