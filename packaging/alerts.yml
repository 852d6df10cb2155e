# Alert rules for Prometheus. Name this file in rule_files, and call the scrape job "peregrine".
# With metrics_prefix, replace gnatsd_ and jetstream_ by that prefix.
# The annotation runbook names an entry of the manual, which packages install in /usr/share/doc/peregrine.
#
# Only up to metrics_limit consumers and sources have series. A rule about them names one if it can, and otherwise falls back
# on a metric of the whole server ("or on (job, instance)").
# increase() misses a loss before the first scrape, so a counter of losses also fires while it is above 0 after a start.
groups:
  - name: peregrine
    rules:
      - alert: PeregrineDown
        expr: up{job="peregrine"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} does not answer"
          description: "Check that the server runs and that Prometheus reaches its monitoring port."
          runbook: "docs/operations.md#a-server-is-down-or-unhealthy"
      - alert: PeregrineUnhealthy
        expr: peregrine_healthy == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The health check of {{ or $labels.server_name $labels.pod $labels.instance }} fails"
          description: "Open /dashboard/ or /healthz on the monitoring port; both name the reason."
          runbook: "docs/operations.md#a-server-is-down-or-unhealthy"
      - alert: PeregrineReloadFailed
        expr: peregrine_config_last_reload_successful == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The last reload of {{ or $labels.server_name $labels.pod $labels.instance }} has failed"
          description: "The server keeps its former configuration, and may not start with the new one. The log has the reason."
          runbook: "docs/operations.md#a-reload-has-failed"
      - alert: PeregrineLostPeer
        # A server with JetStream is lost until it returns or is removed. Any other server is lost for an hour.
        expr: >-
          peregrine_meta_servers_offline > 0
          or (peregrine_cluster_peers < max_over_time(peregrine_cluster_peers[1h])
            unless peregrine_meta_servers < max_over_time(peregrine_meta_servers[2h]))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has lost another server"
          description: "Find the missing server on the dashboard's page Cluster, and check that it runs and is reachable."
          runbook: "docs/operations.md#a-peer-or-link-is-lost"
      - alert: PeregrineNetworkFault
        expr: peregrine_peer_network_fault > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The connections from {{ or $labels.server_name $labels.pod $labels.instance }} to {{ $labels.peer }} do not work"
          description: "Check that server and the network between the two. The log names the connection."
          runbook: "docs/operations.md#a-network-is-half-broken"
      - alert: PeregrineDeadConnections
        expr: increase(peregrine_peer_dead_connections_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has replaced dead connections to {{ $labels.peer }}"
          description: "Core messages may be lost. Check the MTU, the firewalls and the NAT between the two servers."
          runbook: "docs/operations.md#a-network-is-half-broken"
      - alert: PeregrineLostLink
        expr: peregrine_lost_gateways + peregrine_lost_hubs > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A gateway or leaf node remote of {{ or $labels.server_name $labels.pod $labels.instance }} is not connected"
          description: "Read the connection error in the log, and check the other side and the credentials."
          runbook: "docs/operations.md#a-peer-or-link-is-lost"
      - alert: PeregrineSlowConsumers
        expr: increase(peregrine_slow_consumers_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has had slow consumers"
          description: "Find the client among the closed connections, and make it faster or spread its work over a queue group."
          runbook: "docs/operations.md#slow-consumers"
      - alert: PeregrinePublishersSlowed
        expr: sum without (loop) (rate(peregrine_loop_stalled_seconds_total[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} slows publishers down"
          description: "Sort the dashboard's connections by waiting bytes to find the receiver that cannot keep up."
          runbook: "docs/operations.md#slow-consumers"
      - alert: PeregrineOutboundMemory
        expr: peregrine_outbound_bytes / peregrine_outbound_limit_bytes > 0.75
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Waiting messages on {{ or $labels.server_name $labels.pod $labels.instance }} use {{ $value | humanizePercentage }} of outbound_limit"
          description: "Find the clients with the most waiting bytes before the server closes them, or raise the limit."
          runbook: "docs/operations.md#slow-consumers"
      - alert: PeregrineConnectionLimit
        expr: gnatsd_varz_connections / (gnatsd_varz_max_connections > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} uses {{ $value | humanizePercentage }} of max_connections"
          description: "Raise max_connections, or find the application that opens too many connections."
          runbook: "docs/operations.md#a-limit-is-reached"
      - alert: PeregrineLoopBusy
        expr: rate(peregrine_loop_busy_seconds_total[5m]) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Event loop {{ $labels.loop }} of {{ or $labels.server_name $labels.pod $labels.instance }} is always busy"
          description: "Spread the traffic over more connections if other loops are idle, and add CPUs otherwise."
          runbook: "docs/operations.md#a-server-is-overloaded"
      - alert: PeregrineShardBusy
        expr: rate(peregrine_shard_busy_seconds_total[5m]) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ or $labels.server_name $labels.pod $labels.instance }} is always busy"
          description: "Spread the traffic over more streams, because one stream runs on one shard."
          runbook: "docs/operations.md#a-server-is-overloaded"
      - alert: PeregrineDiskFilling
        expr: peregrine_disk_free_bytes / peregrine_disk_size_bytes < 0.1 or (predict_linear(peregrine_disk_free_bytes[1h], 4 * 3600) < 0 and peregrine_disk_free_bytes / peregrine_disk_size_bytes < 0.4)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ or $labels.server_name $labels.pod $labels.instance }} is nearly full, or will be within four hours"
          description: "Enlarge the disk, or lower the limits of the stream that grows most on the dashboard's page Streams."
          runbook: "docs/operations.md#disk-full"
      - alert: PeregrineMemoryFilling
        expr: peregrine_state_bytes / peregrine_state_limit_bytes > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Subjects, ids and consumers on {{ or $labels.server_name $labels.pod $labels.instance }} use {{ $value | humanizePercentage }} of their memory"
          description: "The log names the largest kind. Remove some, or give the server more memory, before it refuses new ones."
          runbook: "docs/operations.md#memory-is-full"
      - alert: PeregrineStorageLimit
        expr: peregrine_storage_used_bytes / peregrine_storage_limit_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Streams on {{ or $labels.server_name $labels.pod $labels.instance }} use {{ $value | humanizePercentage }} of max_file_store"
          description: "Raise max_file_store or lower the limits of streams before publishes are refused."
          runbook: "docs/operations.md#a-limit-is-reached"
      - alert: PeregrineSlowDisk
        expr: histogram_quantile(0.99, rate(peregrine_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs on {{ or $labels.server_name $labels.pod $labels.instance }} take {{ $value | humanizeDuration }}"
          description: "Look for other users of the disk and for throttling by its provider, because every acknowledgement waits for a sync."
          runbook: "docs/operations.md#a-server-is-overloaded"
      - alert: PeregrineDiskStalled
        expr: peregrine_log_disk_wait_seconds > 5
        labels: {severity: critical}
        annotations:
          summary: "A write to the disk of {{ or $labels.server_name $labels.pod $labels.instance }} has been pending for {{ $value | humanizeDuration }}"
          description: "Check the volume of store_dir and the kernel log on that server."
          runbook: "docs/operations.md#a-server-is-down-or-unhealthy"
      - alert: PeregrineConsumerStalled
        expr: peregrine_consumer_stalled_seconds > 300 or on (job, instance) peregrine_consumers_longest_stall_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "There is no progress in {{ with $labels.consumer_name }}consumer {{ . }} of stream {{ $labels.stream_name }}{{ else }}a consumer{{ end }} on {{ or $labels.server_name $labels.pod $labels.instance }}"
          description: "Check that its application runs and acknowledges messages, or delete the consumer if nobody needs it."
          runbook: "docs/operations.md#a-consumer-is-stuck"
      - alert: PeregrineConsumerFallingBehind
        # An election of the meta leader changes two labels of this metric.
        expr: >-
          max without (meta_leader, is_meta_leader) (jetstream_consumer_num_pending) > 10000
          and deriv(max without (meta_leader, is_meta_leader) (jetstream_consumer_num_pending)[10m:1m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Consumer {{ $labels.consumer_name }} of stream {{ $labels.stream_name }} is falling behind"
          description: "Add workers to the consumer, or raise its max_ack_pending if it is at that limit."
          runbook: "docs/operations.md#a-consumer-is-stuck"
      - alert: PeregrineKeyStuck
        expr: peregrine_consumer_key_stuck_seconds > 900 or on (job, instance) peregrine_consumers_longest_key_stuck_seconds > 900
        labels: {severity: warning}
        annotations:
          summary: "A key of {{ with $labels.consumer_name }}consumer {{ . }} of stream {{ $labels.stream_name }}{{ else }}a consumer{{ end }} on {{ or $labels.server_name $labels.pod $labels.instance }} is stuck"
          description: "The dashboard names the key. Look at the worker that has its message, or set max_deliver and dead letters."
          runbook: "docs/operations.md#a-consumer-is-stuck"
      - alert: PeregrineDeadLettersArrive
        expr: >-
          increase(peregrine_consumer_dead_letters_stored_total[10m]) > 0
          or on (job, instance) (increase(peregrine_dead_letters_stored_total[10m]) > 0
            or (peregrine_dead_letters_stored_total > 0 and time() - peregrine_start_time_seconds < 600))
        labels: {severity: warning}
        annotations:
          summary: "Messages of {{ with $labels.consumer_name }}consumer {{ . }} of stream {{ $labels.stream_name }}{{ else }}a consumer{{ end }} on {{ or $labels.server_name $labels.pod $labels.instance }} have become dead letters"
          description: "The headers of each dead letter name the cause. Fix it, and redrive the messages."
          runbook: "docs/operations.md#dead-letters-wait"
      - alert: PeregrineDeadLettersRefused
        expr: peregrine_consumer_dead_letters_refused > 0 or on (job, instance) peregrine_consumers_dead_letters_refused > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The dead letters of {{ with $labels.consumer_name }}consumer {{ . }} of stream {{ $labels.stream_name }}{{ else }}a consumer{{ end }} on {{ or $labels.server_name $labels.pod $labels.instance }} are not stored"
          description: "The log and the dashboard say why. Make room in the target, or create it again, before the consumer stops at max_ack_pending."
          runbook: "docs/operations.md#dead-letters-wait"
      - alert: PeregrineDeadLettersLost
        expr: >-
          increase(peregrine_consumer_dead_letters_lost_total[1h]) > 0
          or on (job, instance) (increase(peregrine_dead_letters_lost_total[1h]) > 0
            or (peregrine_dead_letters_lost_total > 0 and time() - peregrine_start_time_seconds < 3600))
        labels: {severity: warning}
        annotations:
          summary: "Failed messages of {{ with $labels.consumer_name }}consumer {{ . }} of stream {{ $labels.stream_name }}{{ else }}a consumer{{ end }} on {{ or $labels.server_name $labels.pod $labels.instance }} were lost before they became dead letters"
          description: "The log says why. Make the target take letters, and raise the limits of the stream."
          runbook: "docs/operations.md#dead-letters-wait"
      - alert: PeregrineDeadLettersDiscarded
        expr: increase(peregrine_dead_letters_discarded_total[1h]) > 0 or (peregrine_dead_letters_discarded_total > 0 and time() - peregrine_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has discarded dead letters"
          description: "A limit, a purge or a deletion has removed them. The log names the stream. Give the target discard: new, and no max_age."
          runbook: "docs/operations.md#dead-letters-wait"
      - alert: PeregrineCopyBlocked
        expr: (peregrine_source_error_code > 0 and peregrine_source_connected == 1) or (peregrine_mirror_error_code > 0 and peregrine_mirror_connected == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Stream {{ $labels.stream_name }} cannot store the messages of {{ $labels.source_name }}{{ $labels.mirror_name }}: error {{ $value }}"
          description: "The info of the stream, the log and the dashboard have the reason. Make room, raise the limit, or delete the message at the origin."
          runbook: "docs/operations.md#a-source-or-mirror-does-not-copy"
      - alert: PeregrineOriginAway
        expr: peregrine_source_connected == 0 or peregrine_mirror_connected == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Stream {{ $labels.stream_name }} does not reach {{ $labels.source_name }}{{ $labels.mirror_name }} {{ $labels.source_api }}{{ $labels.mirror_api }}"
          description: "The info of the stream, the log and the dashboard have the reason. Bring the origin back before its limits remove messages."
          runbook: "docs/operations.md#a-source-or-mirror-does-not-copy"
      - alert: PeregrineCopyHasGap
        # A new leader may find a gap before its first scrape. increase() does not see a series that begins above 0.
        expr: >-
          increase(peregrine_source_missed_messages_total[10m]) > 0 or increase(peregrine_mirror_missed_messages_total[10m]) > 0
          or (peregrine_source_missed_messages_total > 0 unless last_over_time(peregrine_source_missed_messages_total[1d] offset 10m))
          or (peregrine_mirror_missed_messages_total > 0 unless last_over_time(peregrine_mirror_missed_messages_total[1d] offset 10m))
          or on (job, instance) (increase(peregrine_origins_missed_messages_total[10m]) > 0
            or (peregrine_origins_missed_messages_total > 0 and time() - peregrine_start_time_seconds < 600))
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.stream_name }}Stream {{ . }}{{ else }}A stream{{ end }} on {{ or $labels.server_name $labels.pod $labels.instance }} misses messages that its origin {{ with or $labels.source_name $labels.mirror_name }}{{ . }} {{ end }}has removed"
          description: "The log has the sequences. Raise the limits of the origin. A bucket removes old values on purpose, so silence this alert for its copies."
          runbook: "docs/operations.md#a-source-or-mirror-does-not-copy"
      - alert: PeregrineNoLeader
        expr: peregrine_meta_has_leader == 0 or peregrine_streams_leaderless > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} knows no leader for the meta group or for a stream"
          description: "A group needs a majority of its replicas, and peregrine_stream_leaderless names the streams. Start the servers that are down, and check the network between them."
          runbook: "docs/operations.md#no-meta-leader"
      - alert: PeregrineReplicaBehind
        expr: peregrine_replicated_streams_degraded > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} streams that {{ or $labels.server_name $labels.pod $labels.instance }} leads have a replica that is not current"
          description: "Stop no further server. The metric peregrine_replica_current names the replica; check its server's log and disk."
          runbook: "docs/operations.md#a-replica-lags"
      - alert: PeregrineRepairs
        expr: increase(peregrine_repairs_total[1h]) > 0 or (peregrine_repairs_total > 0 and time() - peregrine_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has needed data from its peers because of damage"
          description: "The log names the streams. Check the disk of this server, and replace it if the damage recurs."
          runbook: "docs/operations.md#damaged-data"
      - alert: PeregrineReadErrors
        expr: increase(peregrine_store_read_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} cannot read stored messages"
          description: "The log names the stream and the cause. Check the disk and the limit of open files."
          runbook: "docs/operations.md#damaged-data"
      - alert: PeregrineMessagesDropped
        expr: increase(peregrine_messages_dropped_total[10m]) > 0 or (peregrine_messages_dropped_total > 0 and time() - peregrine_start_time_seconds < 600)
        labels: {severity: warning}
        annotations:
          summary: "Streams on {{ or $labels.server_name $labels.pod $labels.instance }} have dropped messages without an error to their publishers"
          description: "Look for a stream that is full, sealed, overloaded or without a leader. Publish with acknowledgements to get the reason."
          runbook: "docs/operations.md#a-limit-is-reached"
      - alert: PeregrineMQTTMessagesLost
        expr: increase(peregrine_mqtt_unstored_messages_total[1h]) > 0 or (peregrine_mqtt_unstored_messages_total > 0 and time() - peregrine_start_time_seconds < 3600)
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has acknowledged MQTT messages that were not stored"
          description: "The log names the stream or account, which is full or unavailable."
          runbook: "docs/operations.md#a-limit-is-reached"
      - alert: PeregrineMQTTQueueFull
        expr: increase(peregrine_mqtt_dropped_messages_total[10m]) > 0 or (peregrine_mqtt_dropped_messages_total > 0 and time() - peregrine_start_time_seconds < 600)
        labels: {severity: warning}
        annotations:
          summary: "The queue of an MQTT session on {{ or $labels.server_name $labels.pod $labels.instance }} has dropped messages"
          description: "The log names the client. Bring it back, make it faster, or raise mqtt_max_queued_messages and mqtt_max_queued_bytes."
          runbook: "docs/operations.md#a-limit-is-reached"
      - alert: PeregrineInputLost
        expr: increase(peregrine_lost_input_bytes_total[10m]) > 0 or (peregrine_lost_input_bytes_total > 0 and time() - peregrine_start_time_seconds < 600)
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has closed throttled clients before it had read all their messages"
          description: "Make these clients flush before they disconnect, or raise their entry of rate_limits."
          runbook: "docs/operations.md#a-limit-is-reached"
      - alert: PeregrineDamage
        expr: increase(peregrine_store_damage_total[1h]) > 0 or (peregrine_store_damage_total > 0 and time() - peregrine_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has found damaged data on its disk"
          description: "The log names the streams and files. Check the disk, and replace it if the damage recurs."
          runbook: "docs/operations.md#damaged-data"
      - alert: PeregrineMessagesLost
        expr: increase(peregrine_messages_lost_total[1h]) > 0 or (peregrine_messages_lost_total > 0 and time() - peregrine_start_time_seconds < 3600)
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has lost stored messages"
          description: "The log names the streams and sequences. Check the disks, and restore the messages from a backup or publish them again."
          runbook: "docs/operations.md#messages-are-lost"
      - alert: PeregrineRescue
        expr: increase(peregrine_rescues_total[1h]) > 0 or (peregrine_rescues_total > 0 and time() - peregrine_start_time_seconds < 3600)
        labels: {severity: critical}
        annotations:
          summary: "A stream on {{ or $labels.server_name $labels.pod $labels.instance }} goes on without a part of its data"
          description: "Acknowledged messages may be missing. The log names the streams. Keep the folder quarantine of all servers, because it may have the last copies."
          runbook: "docs/operations.md#messages-are-lost"
      - alert: PeregrineBackupBehind
        expr: peregrine_backup_age_seconds > 3 * peregrine_backup_interval_seconds
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ or $labels.server_name $labels.pod $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: "Newer changes cannot be restored. The log and the dashboard have the reason."
          runbook: "docs/operations.md#the-backup-is-behind"
      - alert: PeregrineBackupFails
        expr: increase(peregrine_backup_failures_total[1h]) > 10 or peregrine_backup_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ or $labels.server_name $labels.pod $labels.instance }} keeps failing"
          description: "The log has the reason. If pruning fails, the repository grows without a limit."
          runbook: "docs/operations.md#the-backup-is-behind"
      - alert: PeregrineBackupDamaged
        expr: increase(peregrine_backup_damage_total[1h]) > 0 or (peregrine_backup_damage_total > 0 and time() - peregrine_start_time_seconds < 3600) or peregrine_backup_damaged_streams > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.server_name $labels.pod $labels.instance }} has found damage in its backup repository"
          description: "The affected streams get a full backup, but earlier restore points may be lost. The log names the objects. Find out what has changed or removed them."
          runbook: "docs/operations.md#the-backup-is-behind"
      - alert: PeregrineCertificateExpires
        expr: peregrine_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate for {{ $labels.listener }} connections of {{ or $labels.server_name $labels.pod $labels.instance }} expires within two weeks"
          description: "Replace the certificate and reload the configuration."
          runbook: "docs/operations.md#a-certificate-expires"
      - alert: PeregrineLeafCredentialsExpire
        expr: peregrine_leaf_credentials_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The credentials in {{ $labels.file }} of the leaf node {{ or $labels.server_name $labels.pod $labels.instance }} expire within 30 days"
          description: "Replace the file. The leaf node reads it at its next attempt to connect."
          runbook: "docs/operations.md#a-certificate-expires"
      - alert: PeregrineMetricsLeftOut
        expr: peregrine_metrics_left_out > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} {{ $labels.kind }} of {{ or $labels.server_name $labels.pod $labels.instance }} have no series"
          description: "Raise metrics_limit if you need series for all of them."
          runbook: "docs/operations.md#a-limit-is-reached"
