# Prometheus alert rules for Segue. The name of the scrape job must start with "segue".
# Each runbook_url is relative to /usr/share/doc/segue, or to the root of Segue's source tree.
groups:
  - name: segue
    rules:
      - alert: SegueMemberDown
        expr: up{job=~"segue.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook_url: docs/how-to/respond-to-alerts.md#seguememberdown

      - alert: SegueMemberNotReady
        expr: segue_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is running but not ready."
          runbook_url: docs/how-to/respond-to-alerts.md#seguemembernotready

      - alert: SegueNodeUnreachable
        expr: max by (job, node) (1 - segue_router_node_up) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A router cannot reach node {{ $labels.node }}."
          runbook_url: docs/how-to/respond-to-alerts.md#seguenodeunreachable

      - alert: SegueCatalogUnavailable
        expr: segue_node_catalog_current == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is not in step with a catalog leader."
          runbook_url: docs/how-to/respond-to-alerts.md#seguecatalogunavailable

      - alert: SegueShardsUnavailable
        expr: >-
          max by (job) (segue_router_shards{state="unavailable"} or segue_node_shards{state="unavailable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some shards have no leader, have too few in-sync replicas, or are not served."
          runbook_url: docs/how-to/respond-to-alerts.md#segueshardsunavailable

      - alert: SegueShardsUnderReplicated
        expr: count by (job) (segue_shard_in_sync_replicas < segue_shard_replication_factor) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Some shards have fewer in-sync replicas than the replication factor."
          runbook_url: docs/how-to/respond-to-alerts.md#segueshardsunderreplicated

      - alert: SegueReplicationLag
        expr: >-
          count by (job, node) (segue_shard_follower_lag_entries > 0 and segue_shard_follower_in_sync == 0) > 0
          and on (job, node) max by (job, node) (segue_router_node_up) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is running, but its replicas have not caught up."
          runbook_url: docs/how-to/respond-to-alerts.md#seguereplicationlag

      - alert: SegueSlowNode
        expr: max_over_time(segue_node_slow[5m]) == 1
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} has a much slower {{ $labels.cause }} than its peers. Repair or replace it."
          runbook_url: docs/how-to/respond-to-alerts.md#segueslownode

      - alert: SegueNodeOverloaded
        expr: avg_over_time(segue_node_load_ratio[10m]) > 0.8
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} has been over 80 % busy for half an hour. `segue status` says what helps."
          runbook_url: docs/how-to/respond-to-alerts.md#seguenodeoverloaded

      - alert: SegueSlowDeclares
        expr: max by (job, process) (max_over_time(segue_node_declare_wait_seconds[2m])) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Declares in the entire cluster wait for {{ $labels.process }}. Check its CPU limit, disk and network."
          runbook_url: docs/how-to/respond-to-alerts.md#segueslowdeclares

      - alert: SegueEtcdUnreachable
        expr: segue_node_etcd_reachable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} cannot reach etcd, so failover is not possible."
          runbook_url: docs/how-to/respond-to-alerts.md#segueetcdunreachable

      - alert: SegueEtcdMemberDown
        expr: max by (job) (segue_router_cluster_alarms{alarm="etcd_member"}) > 0
        labels: {severity: warning}
        annotations:
          summary: An etcd member has been unreachable for over a minute. Another failure can stop shards.
          runbook_url: docs/how-to/respond-to-alerts.md#segueetcdmemberdown

      - alert: SeguePlacementFrozen
        expr: max by (job) (segue_node_frozen_shards) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "etcd has lost records, so failover is not possible."
          runbook_url: docs/how-to/respond-to-alerts.md#segueplacementfrozen

      - alert: SegueFrequentFailovers
        expr: count_over_time((sum by (job) (increase(segue_node_failovers_total[2m])) > 0)[1h:2m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "Shards have failed over repeatedly in the last hour."
          runbook_url: docs/how-to/respond-to-alerts.md#seguefrequentfailovers

      - alert: SegueCopyDamaged
        expr: >-
          increase(segue_node_damaged_copies_total[1h]) > 0
          or segue_node_damaged_copies_total > 0 and time() - process_start_time_seconds < 3600
          or segue_node_data_set_aside == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} dropped a damaged copy of a shard."
          runbook_url: docs/how-to/respond-to-alerts.md#seguecopydamaged

      - alert: SegueCopySetAside
        expr: segue_node_set_aside_copies > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} has confirmed messages that the cluster has lost. Keep its data directory."
          runbook_url: docs/how-to/respond-to-alerts.md#seguecopysetaside

      - alert: SegueQueueStopped
        expr: max by (job, vhost, queue) (segue_node_stopped_queues) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ if $labels.queue }}Queue {{ $labels.queue }} in virtual host {{ $labels.vhost }}{{ else }}A
            queue{{ end }} accepts no publishes, because its backlog has nearly filled a disk.
          runbook_url: docs/how-to/respond-to-alerts.md#seguequeuestopped

      - alert: SegueDiskFull
        expr: segue_node_alarm{alarm="disk_full"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} has a full disk and stores no new messages. Run segue status for the remedy."
          runbook_url: docs/how-to/respond-to-alerts.md#seguediskfull

      - alert: SegueDiskFillingUp
        expr: predict_linear(segue_node_disk_free_bytes[1h], 4 * 3600) < segue_node_disk_free_limit_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.member }} will be full within four hours."
          runbook_url: docs/how-to/respond-to-alerts.md#seguediskfillingup

      - alert: SeguePublishersBlocked
        expr: avg_over_time(segue_node_alarm{alarm=~"memory|disk_busy"}[5m]) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} blocks publishers most of the time ({{ $labels.alarm }})."
          runbook_url: docs/how-to/respond-to-alerts.md#seguepublishersblocked

      - alert: SegueMemoryExhausted
        expr: segue_node_alarm{alarm="metadata"} == 1 or segue_router_alarm{alarm="memory"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} has no memory for more queues, exchanges or bindings."
          runbook_url: docs/how-to/respond-to-alerts.md#seguememoryexhausted

      - alert: SegueSessionsShed
        expr: increase(segue_router_shed_sessions_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} closed sessions because it was short of memory."
          runbook_url: docs/how-to/respond-to-alerts.md#seguesessionsshed

      - alert: SegueMemoryWait
        expr: segue_router_cluster_alarms{alarm="memory_wait"} > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            A delivery or upload has waited 30 s for the memory of {{ $labels.member }}.
            {{- range printf "segue_router_memory_holder_bytes{job=%q,member=%q}" $labels.job $labels.member | query }}
            Connection {{ .Labels.connection }} holds {{ humanize1024 .Value }}B.
            {{- end }}
          runbook_url: docs/how-to/respond-to-alerts.md#seguememorywait

      - alert: SegueDescriptorsLow
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) segue_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} uses over 80 % of its file descriptors."
          runbook_url: docs/how-to/respond-to-alerts.md#seguedescriptorslow

      - alert: SegueSlowFsync
        expr: histogram_quantile(0.99, rate(segue_node_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "WAL syncs on {{ $labels.member }} take over 250 ms."
          runbook_url: docs/how-to/respond-to-alerts.md#segueslowfsync

      - alert: SegueSlowConfirms
        expr: histogram_quantile(0.99, rate(segue_router_confirm_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Confirms on {{ $labels.member }} take over a second."
          runbook_url: docs/how-to/respond-to-alerts.md#segueslowconfirms

      - alert: SeguePublishesRejected
        expr: >-
          rate(segue_router_rejected_messages_total[5m])
          / rate(segue_router_received_messages_total[5m]) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} rejects over 1 % of publishes."
          runbook_url: docs/how-to/respond-to-alerts.md#seguepublishesrejected

      - alert: SegueOldMessages
        expr: segue_queue_oldest_message_age_seconds > 900 and segue_queue_consumers > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Consumers of {{ $labels.queue }} in {{ $labels.vhost }} are over 15 minutes behind."
          runbook_url: docs/how-to/respond-to-alerts.md#segueoldmessages

      - alert: SegueConsumersStuck
        expr: segue_queue_unacked_messages > 0 and rate(segue_queue_acked_messages_total[5m]) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Consumers of {{ $labels.queue }} in {{ $labels.vhost }} hold messages and acknowledge none."
          runbook_url: docs/how-to/respond-to-alerts.md#segueconsumersstuck

      - alert: SegueNoConsumers
        expr: >-
          segue_queue_ready_messages{queue!~"mqtt-subscription-.*"} > 0 and segue_queue_consumers == 0
          and max_over_time(segue_queue_consumers[6h]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} in {{ $labels.vhost }} has messages and has lost its consumers."
          runbook_url: docs/how-to/respond-to-alerts.md#seguenoconsumers

      - alert: SegueMessagesDamaged
        expr: delta(segue_node_quarantined_messages[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} found damaged messages on its disk."
          runbook_url: docs/how-to/respond-to-alerts.md#seguemessagesdamaged

      - alert: SegueGarbageCollectionStalled
        expr: segue_node_gc_debt_bytes > 2 ^ 30 and rate(segue_node_gc_copied_bytes_total[15m]) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} has over 1 GiB of garbage and is not compacting it."
          runbook_url: docs/how-to/respond-to-alerts.md#seguegarbagecollectionstalled

      - alert: SeguePublishesSlowed
        expr: segue_node_gc_publish_limit_bytes_per_second > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} slows publishes, because its disk cannot keep up with the garbage."
          runbook_url: docs/how-to/respond-to-alerts.md#seguepublishesslowed

      - alert: SegueMoveFailed
        expr: segue_node_failed_moves > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} gave up moving a shard."
          runbook_url: docs/how-to/respond-to-alerts.md#seguemovefailed

      - alert: SegueMoveStalled
        expr: >-
          segue_node_moves{direction="out"} > 0
          and ignoring (direction) changes(segue_node_move_remaining_bytes[30m]) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The shard moves of {{ $labels.member }} make no progress."
          runbook_url: docs/how-to/respond-to-alerts.md#seguemovestalled

      - alert: SegueResizeBlocked
        expr: max by (job) (segue_router_cluster_alarms{alarm="resize_blocked"}) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The resize of a queue has been blocked for minutes.
          runbook_url: docs/how-to/respond-to-alerts.md#segueresizeblocked

      - alert: SegueCatalogFull
        expr: max by (job) (segue_router_cluster_alarms{alarm="catalog_full"}) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The catalog has little room for more queues and bindings.
          runbook_url: docs/how-to/respond-to-alerts.md#seguecatalogfull

      - alert: SegueKeysFull
        expr: max by (job) (segue_router_cluster_alarms{alarm="keys_full"}) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: A node refuses new retained topics or last-value keys.
          runbook_url: docs/how-to/respond-to-alerts.md#seguekeysfull

      - alert: SegueClockSkew
        expr: max by (job, node) (abs(segue_router_node_clock_skew_seconds)) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.node }} differs from that of a router."
          runbook_url: docs/how-to/respond-to-alerts.md#segueclockskew

      - alert: SegueCertificateExpires
        expr: max by (job) (segue_router_cluster_alarms{alarm="certificate"}) > 0
        labels: {severity: warning}
        annotations:
          summary: A certificate of a router or node expires soon.
          runbook_url: docs/how-to/respond-to-alerts.md#seguecertificateexpires

      - alert: SegueSigningKeysFailing
        expr: segue_router_oauth_keys_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} cannot load the identity provider's signing keys."
          runbook_url: docs/how-to/respond-to-alerts.md#seguesigningkeysfailing
