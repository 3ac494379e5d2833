# Run with: promtool test rules alerts.test.yaml
# Each test checks that an alert is silent at first, and then fires for exactly the right series.
rule_files: [../../../deploy/monitoring/alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="segue", instance="n1:15692"}', values: 1x4 0x5}
      - {series: 'up{job="other", instance="db:9100"}', values: 0x10}
    alert_rule_test:
      - {alertname: SegueMemberDown, eval_time: 5m}
      - alertname: SegueMemberDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: segue, instance: "n1:15692"}
            exp_annotations:
              summary: Prometheus cannot scrape n1:15692.
              runbook_url: docs/how-to/respond-to-alerts.md#seguememberdown

  - interval: 1m
    input_series:
      - {series: 'segue_ready{member="n1"}', values: 0x11}
      - {series: 'segue_ready{member="r1"}', values: 0x2 1x9}
    alert_rule_test:
      - {alertname: SegueMemberNotReady, eval_time: 9m}
      - alertname: SegueMemberNotReady
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: n1 is running but not ready.
              runbook_url: docs/how-to/respond-to-alerts.md#seguemembernotready

  - interval: 1m
    input_series:
      - {series: 'segue_router_node_up{member="r1", node="n1"}', values: 1x10}
      - {series: 'segue_router_node_up{member="r2", node="n1"}', values: 1x4 0x5}
    alert_rule_test:
      - {alertname: SegueNodeUnreachable, eval_time: 5m}
      - alertname: SegueNodeUnreachable
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, node: n1}
            exp_annotations:
              summary: A router cannot reach node n1.
              runbook_url: docs/how-to/respond-to-alerts.md#seguenodeunreachable

  - interval: 1m
    input_series:
      - {series: 'segue_node_catalog_current{member="n1"}', values: 1x4 0x5}
    alert_rule_test:
      - {alertname: SegueCatalogUnavailable, eval_time: 6m}
      - alertname: SegueCatalogUnavailable
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: n1 is not in step with a catalog leader.
              runbook_url: docs/how-to/respond-to-alerts.md#seguecatalogunavailable

  - interval: 1m
    input_series:
      - {series: 'segue_node_shards{job="segue", member="n1", state="unavailable"}', values: 0x4 2x5}
      - {series: 'segue_node_shards{job="segue", member="n1", state="serving"}', values: 8x10}
    alert_rule_test:
      - {alertname: SegueShardsUnavailable, eval_time: 5m}
      - alertname: SegueShardsUnavailable
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: segue}
            exp_annotations:
              summary: Some shards have no leader, have too few in-sync replicas, or are not served.
              runbook_url: docs/how-to/respond-to-alerts.md#segueshardsunavailable

  - interval: 1m
    input_series:
      - {series: 'segue_router_shards{job="segue", member="r1", state="unavailable"}', values: 0 3 0x2 2x5}
      - {series: 'segue_router_shards{job="segue", member="r1", state="available"}', values: 8x10}
    alert_rule_test:
      - {alertname: SegueShardsUnavailable, eval_time: 2m}
      - alertname: SegueShardsUnavailable
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: segue}
            exp_annotations:
              summary: Some shards have no leader, have too few in-sync replicas, or are not served.
              runbook_url: docs/how-to/respond-to-alerts.md#segueshardsunavailable

  - interval: 1m
    input_series:
      - {series: 'segue_shard_in_sync_replicas{job="segue", member="n1", shard="0"}', values: 3x4 2x9}
      - {series: 'segue_shard_replication_factor{job="segue", member="n1", shard="0"}', values: 3x14}
    alert_rule_test:
      - {alertname: SegueShardsUnderReplicated, eval_time: 9m}
      - alertname: SegueShardsUnderReplicated
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: segue}
            exp_annotations:
              summary: Some shards have fewer in-sync replicas than the replication factor.
              runbook_url: docs/how-to/respond-to-alerts.md#segueshardsunderreplicated

  - interval: 1m
    input_series:
      - {series: 'segue_shard_follower_lag_entries{member="n1", shard="0", node="n2"}', values: 50x20}
      - {series: 'segue_shard_follower_in_sync{member="n1", shard="0", node="n2"}', values: 0x20}
      - {series: 'segue_router_node_up{member="r1", node="n2"}', values: 1x20}
      - {series: 'segue_shard_follower_lag_entries{member="n1", shard="0", node="n3"}', values: 50x20}
      - {series: 'segue_shard_follower_in_sync{member="n1", shard="0", node="n3"}', values: 1x20}
      - {series: 'segue_router_node_up{member="r1", node="n3"}', values: 1x20}
      - {series: 'segue_shard_follower_lag_entries{member="n1", shard="0", node="n4"}', values: 50x20}
      - {series: 'segue_shard_follower_in_sync{member="n1", shard="0", node="n4"}', values: 0x20}
      - {series: 'segue_router_node_up{member="r1", node="n4"}', values: 0x20}
    alert_rule_test:
      - {alertname: SegueReplicationLag, eval_time: 14m}
      - alertname: SegueReplicationLag
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, node: n2}
            exp_annotations:
              summary: Node n2 is running, but its replicas have not caught up.
              runbook_url: docs/how-to/respond-to-alerts.md#seguereplicationlag

  - interval: 1m
    input_series:
      - {series: 'segue_node_slow{member="n1", cause="disk"}', values: 0 1 1 0 1 1 0 1 1 0}
      - {series: 'segue_node_slow{member="n2", cause="link"}', values: 0 1 0x8}
    alert_rule_test:
      - {alertname: SegueSlowNode, eval_time: 6m}
      - alertname: SegueSlowNode
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1, cause: disk}
            exp_annotations:
              summary: n1 has a much slower disk than its peers. Repair or replace it.
              runbook_url: docs/how-to/respond-to-alerts.md#segueslownode

  - interval: 1m
    input_series:
      - {series: 'segue_node_load_ratio{member="n1"}', values: 0.95x14 0.5 0.95x20}
      - {series: 'segue_node_load_ratio{member="n2"}', values: 1x19 0.4x15}
    alert_rule_test:
      - {alertname: SegueNodeOverloaded, eval_time: 29m}
      - alertname: SegueNodeOverloaded
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: n1 has been over 80 % busy for half an hour. `segue status` says what helps.
              runbook_url: docs/how-to/respond-to-alerts.md#seguenodeoverloaded

  - interval: 1m
    input_series:
      - {series: 'segue_node_declare_wait_seconds{member="n1", process="r2"}', values: 0 40 0 40 40 0 40 40}
      - {series: 'segue_node_declare_wait_seconds{member="n1", process="n2"}', values: 0 9 0x5}
    alert_rule_test:
      - {alertname: SegueSlowDeclares, eval_time: 5m}
      - alertname: SegueSlowDeclares
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, process: r2}
            exp_annotations:
              summary: Declares in the entire cluster wait for r2. Check its CPU limit, disk and network.
              runbook_url: docs/how-to/respond-to-alerts.md#segueslowdeclares

  - interval: 1m
    input_series:
      - {series: 'segue_node_etcd_reachable{member="n1"}', values: 1x4 0x5}
      - {series: 'segue_node_etcd_reachable{member="n2"}', values: 1x10}
    alert_rule_test:
      - {alertname: SegueEtcdUnreachable, eval_time: 5m}
      - alertname: SegueEtcdUnreachable
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, member: n1}
            exp_annotations:
              summary: n1 cannot reach etcd, so failover is not possible.
              runbook_url: docs/how-to/respond-to-alerts.md#segueetcdunreachable

  - interval: 1m
    input_series:
      - {series: 'segue_node_frozen_shards{job="segue", member="n1"}', values: 0x4 8x5}
    alert_rule_test:
      - {alertname: SeguePlacementFrozen, eval_time: 5m}
      - alertname: SeguePlacementFrozen
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: segue}
            exp_annotations:
              summary: etcd has lost records, so failover is not possible.
              runbook_url: docs/how-to/respond-to-alerts.md#segueplacementfrozen

  - interval: 1m
    input_series:
      - {series: 'segue_node_failovers_total{job="segue", member="n1"}', values: 0x9 11x19 22x30}
      - {series: 'segue_node_failovers_total{job="segue", member="n2"}', values: 0x9 10x39 21x10}
    alert_rule_test:
      - {alertname: SegueFrequentFailovers, eval_time: 45m}
      - alertname: SegueFrequentFailovers
        eval_time: 55m
        exp_alerts:
          - exp_labels: {severity: warning, job: segue}
            exp_annotations:
              summary: Shards have failed over repeatedly in the last hour.
              runbook_url: docs/how-to/respond-to-alerts.md#seguefrequentfailovers

  - interval: 1m
    input_series:
      - {series: 'segue_node_damaged_copies_total{member="n1"}', values: 0x4 1x5}
    alert_rule_test:
      - {alertname: SegueCopyDamaged, eval_time: 4m}
      - alertname: SegueCopyDamaged
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: n1 dropped a damaged copy of a shard.
              runbook_url: docs/how-to/respond-to-alerts.md#seguecopydamaged

  - interval: 1m
    input_series:
      - {series: 'segue_node_data_set_aside{member="n1"}', values: 0x4 1x5}
    alert_rule_test:
      - {alertname: SegueCopyDamaged, eval_time: 4m}
      - alertname: SegueCopyDamaged
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: n1 dropped a damaged copy of a shard.
              runbook_url: docs/how-to/respond-to-alerts.md#seguecopydamaged

  - interval: 1m
    input_series:
      - {series: 'segue_node_set_aside_copies{member="n3"}', values: 0x4 2x5}
    alert_rule_test:
      - {alertname: SegueCopySetAside, eval_time: 4m}
      - alertname: SegueCopySetAside
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, member: n3}
            exp_annotations:
              summary: n3 has confirmed messages that the cluster has lost. Keep its data directory.
              runbook_url: docs/how-to/respond-to-alerts.md#seguecopysetaside

  # Damage that is found during recovery is counted before the first scrape.
  - interval: 1m
    input_series:
      - {series: 'segue_node_damaged_copies_total{member="n1"}', values: 1x70}
      - {series: 'process_start_time_seconds{member="n1"}', values: 0x70}
    alert_rule_test:
      - {alertname: SegueCopyDamaged, eval_time: 65m}
      - alertname: SegueCopyDamaged
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: n1 dropped a damaged copy of a shard.
              runbook_url: docs/how-to/respond-to-alerts.md#seguecopydamaged

  - interval: 1m
    input_series:
      - {series: 'segue_node_alarm{member="n1", alarm="disk_full"}', values: 0x4 1x5}
      - {series: 'segue_node_alarm{member="n1", alarm="disk_busy"}', values: 1x10}
    alert_rule_test:
      - {alertname: SegueDiskFull, eval_time: 5m}
      - alertname: SegueDiskFull
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, member: n1, alarm: disk_full}
            exp_annotations:
              summary: n1 has a full disk and stores no new messages. Run segue status for the remedy.
              runbook_url: docs/how-to/respond-to-alerts.md#seguediskfull

  - interval: 1m
    input_series:
      - {series: 'segue_node_disk_free_bytes{member="n1"}', values: 100e9-0.5e9x40}
      - {series: 'segue_node_disk_free_limit_bytes{member="n1"}', values: 1e9x40}
      - {series: 'segue_node_disk_free_bytes{member="n2"}', values: 100e9-0.1e9x40}
      - {series: 'segue_node_disk_free_limit_bytes{member="n2"}', values: 1e9x40}
    alert_rule_test:
      - {alertname: SegueDiskFillingUp, eval_time: 20m}
      - alertname: SegueDiskFillingUp
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: The disk of n1 will be full within four hours.
              runbook_url: docs/how-to/respond-to-alerts.md#seguediskfillingup

  - interval: 1m
    input_series:
      - {series: 'segue_node_alarm{member="n1", alarm="memory"}', values: 0x4 1x15}
      - {series: 'segue_node_alarm{member="n1", alarm="disk_busy"}', values: 0 0 1 0x4 1 0x10}
    alert_rule_test:
      - {alertname: SeguePublishersBlocked, eval_time: 9m}
      - alertname: SeguePublishersBlocked
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1, alarm: memory}
            exp_annotations:
              summary: n1 blocks publishers most of the time (memory).
              runbook_url: docs/how-to/respond-to-alerts.md#seguepublishersblocked

  - interval: 1m
    input_series:
      - {series: 'segue_node_alarm{member="n1", alarm="metadata"}', values: 0x4 1x5}
      - {series: 'segue_router_alarm{member="r1", alarm="memory"}', values: 0x4 1x5}
    alert_rule_test:
      - {alertname: SegueMemoryExhausted, eval_time: 6m}
      - alertname: SegueMemoryExhausted
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1, alarm: metadata}
            exp_annotations:
              summary: n1 has no memory for more queues, exchanges or bindings.
              runbook_url: docs/how-to/respond-to-alerts.md#seguememoryexhausted
          - exp_labels: {severity: warning, member: r1, alarm: memory}
            exp_annotations:
              summary: r1 has no memory for more queues, exchanges or bindings.
              runbook_url: docs/how-to/respond-to-alerts.md#seguememoryexhausted

  - interval: 1m
    input_series:
      - {series: 'segue_router_shed_sessions_total{member="r1"}', values: 0x4 1x5}
    alert_rule_test:
      - {alertname: SegueSessionsShed, eval_time: 4m}
      - alertname: SegueSessionsShed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, member: r1}
            exp_annotations:
              summary: r1 closed sessions because it was short of memory.
              runbook_url: docs/how-to/respond-to-alerts.md#seguesessionsshed

  - interval: 1m
    input_series:
      - {series: 'segue_router_cluster_alarms{member="r1", alarm="memory_wait"}', values: 0 1}
      - {series: 'segue_router_memory_holder_bytes{member="r1", connection="r1/7"}', values: _ 5242880}
      - {series: 'segue_router_memory_holder_bytes{member="r2", connection="r2/9"}', values: _ 5242880}
    alert_rule_test:
      - {alertname: SegueMemoryWait, eval_time: 0m}
      - alertname: SegueMemoryWait
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, member: r1, alarm: memory_wait}
            exp_annotations:
              summary: A delivery or upload has waited 30 s for the memory of r1. Connection r1/7 holds 5MiB.
              runbook_url: docs/how-to/respond-to-alerts.md#seguememorywait

  - interval: 1m
    input_series:
      - {series: 'process_open_fds{member="r1", instance="a"}', values: 500x4 900x10}
      - {series: 'process_max_fds{member="r1", instance="a"}', values: 1024x15}
      - {series: 'segue_info{member="r1", instance="a"}', values: 1x15}
      - {series: 'process_open_fds{instance="other"}', values: 1000x15}
      - {series: 'process_max_fds{instance="other"}', values: 1024x15}
    alert_rule_test:
      - {alertname: SegueDescriptorsLow, eval_time: 9m}
      - alertname: SegueDescriptorsLow
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, member: r1, instance: a}
            exp_annotations:
              summary: r1 uses over 80 % of its file descriptors.
              runbook_url: docs/how-to/respond-to-alerts.md#seguedescriptorslow

  - interval: 1m
    input_series:
      - {series: 'segue_node_fsync_duration_seconds_bucket{member="n1", le="0.25"}', values: 0+90x20}
      - {series: 'segue_node_fsync_duration_seconds_bucket{member="n1", le="0.5"}', values: 0+100x20}
      - {series: 'segue_node_fsync_duration_seconds_bucket{member="n1", le="+Inf"}', values: 0+100x20}
      - {series: 'segue_node_fsync_duration_seconds_bucket{member="n2", le="0.25"}', values: 0+100x20}
      - {series: 'segue_node_fsync_duration_seconds_bucket{member="n2", le="0.5"}', values: 0+100x20}
      - {series: 'segue_node_fsync_duration_seconds_bucket{member="n2", le="+Inf"}', values: 0+100x20}
    alert_rule_test:
      - {alertname: SegueSlowFsync, eval_time: 9m}
      - alertname: SegueSlowFsync
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: WAL syncs on n1 take over 250 ms.
              runbook_url: docs/how-to/respond-to-alerts.md#segueslowfsync

  - interval: 1m
    input_series:
      - {series: 'segue_router_confirm_duration_seconds_bucket{member="r1", le="1"}', values: 0+90x20}
      - {series: 'segue_router_confirm_duration_seconds_bucket{member="r1", le="2.5"}', values: 0+100x20}
      - {series: 'segue_router_confirm_duration_seconds_bucket{member="r1", le="+Inf"}', values: 0+100x20}
      - {series: 'segue_router_confirm_duration_seconds_bucket{member="r2", le="1"}', values: 0+100x20}
      - {series: 'segue_router_confirm_duration_seconds_bucket{member="r2", le="2.5"}', values: 0+100x20}
      - {series: 'segue_router_confirm_duration_seconds_bucket{member="r2", le="+Inf"}', values: 0+100x20}
    alert_rule_test:
      - {alertname: SegueSlowConfirms, eval_time: 9m}
      - alertname: SegueSlowConfirms
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, member: r1}
            exp_annotations:
              summary: Confirms on r1 take over a second.
              runbook_url: docs/how-to/respond-to-alerts.md#segueslowconfirms

  - interval: 1m
    input_series:
      - {series: 'segue_router_rejected_messages_total{member="r1"}', values: 0+1x5 100+100x10}
      - {series: 'segue_router_received_messages_total{member="r1"}', values: 0+1000x16}
    alert_rule_test:
      - {alertname: SeguePublishesRejected, eval_time: 8m}
      - alertname: SeguePublishesRejected
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, member: r1}
            exp_annotations:
              summary: r1 rejects over 1 % of publishes.
              runbook_url: docs/how-to/respond-to-alerts.md#seguepublishesrejected

  - interval: 1m
    input_series:
      - {series: 'segue_queue_oldest_message_age_seconds{vhost="/", queue="orders"}', values: 0+60x25}
      - {series: 'segue_queue_consumers{vhost="/", queue="orders"}', values: 1x25}
      - {series: 'segue_queue_oldest_message_age_seconds{vhost="/", queue="parked"}', values: 0+60x25}
      - {series: 'segue_queue_consumers{vhost="/", queue="parked"}', values: 0x25}
    alert_rule_test:
      - {alertname: SegueOldMessages, eval_time: 19m}
      - alertname: SegueOldMessages
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: warning, vhost: /, queue: orders}
            exp_annotations:
              summary: Consumers of orders in / are over 15 minutes behind.
              runbook_url: docs/how-to/respond-to-alerts.md#segueoldmessages

  - interval: 1m
    input_series:
      - {series: 'segue_queue_unacked_messages{vhost="/", queue="stuck"}', values: 5x30}
      - {series: 'segue_queue_acked_messages_total{vhost="/", queue="stuck"}', values: 0+10x5 50x24}
      - {series: 'segue_queue_unacked_messages{vhost="/", queue="busy"}', values: 5x30}
      - {series: 'segue_queue_acked_messages_total{vhost="/", queue="busy"}', values: 0+1x30}
      - {series: 'segue_queue_unacked_messages{vhost="/", queue="idle-until-now"}', values: 0x24 1x5}
      - {series: 'segue_queue_acked_messages_total{vhost="/", queue="idle-until-now"}', values: 7x30}
    alert_rule_test:
      - {alertname: SegueConsumersStuck, eval_time: 22m}
      - alertname: SegueConsumersStuck
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, vhost: /, queue: stuck}
            exp_annotations:
              summary: Consumers of stuck in / hold messages and acknowledge none.
              runbook_url: docs/how-to/respond-to-alerts.md#segueconsumersstuck

  - interval: 1m
    input_series:
      - {series: 'segue_queue_ready_messages{vhost="/", queue="orders"}', values: 5x20}
      - {series: 'segue_queue_consumers{vhost="/", queue="orders"}', values: 1x4 0x15}
      - {series: 'segue_queue_ready_messages{vhost="/", queue="parked"}', values: 5x20}
      - {series: 'segue_queue_consumers{vhost="/", queue="parked"}', values: 0x20}
      - {series: 'segue_queue_ready_messages{vhost="/", queue="mqtt-subscription-aqos1"}', values: 5x20}
      - {series: 'segue_queue_consumers{vhost="/", queue="mqtt-subscription-aqos1"}', values: 1x4 0x15}
    alert_rule_test:
      - {alertname: SegueNoConsumers, eval_time: 14m}
      - alertname: SegueNoConsumers
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, vhost: /, queue: orders}
            exp_annotations:
              summary: orders in / has messages and has lost its consumers.
              runbook_url: docs/how-to/respond-to-alerts.md#seguenoconsumers

  - interval: 1m
    input_series:
      - {series: 'segue_node_quarantined_messages{member="n1"}', values: 3x4 4x5}
    alert_rule_test:
      - {alertname: SegueMessagesDamaged, eval_time: 4m}
      - alertname: SegueMessagesDamaged
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, member: n1}
            exp_annotations:
              summary: n1 found damaged messages on its disk.
              runbook_url: docs/how-to/respond-to-alerts.md#seguemessagesdamaged

  - interval: 1m
    input_series:
      - {series: 'segue_node_gc_debt_bytes{member="n1"}', values: 2e9x20}
      - {series: 'segue_node_gc_copied_bytes_total{member="n1"}', values: 1e6x20}
      - {series: 'segue_node_gc_debt_bytes{member="n2"}', values: 2e9x20}
      - {series: 'segue_node_gc_copied_bytes_total{member="n2"}', values: 0+1e6x20}
    alert_rule_test:
      - {alertname: SegueGarbageCollectionStalled, eval_time: 14m}
      - alertname: SegueGarbageCollectionStalled
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: n1 has over 1 GiB of garbage and is not compacting it.
              runbook_url: docs/how-to/respond-to-alerts.md#seguegarbagecollectionstalled

  - interval: 1m
    input_series:
      - {series: 'segue_node_gc_publish_limit_bytes_per_second{member="n1"}', values: 5e7x10}
      - {series: 'segue_node_gc_publish_limit_bytes_per_second{member="n2"}', values: 0x10}
    alert_rule_test:
      - {alertname: SeguePublishesSlowed, eval_time: 4m}
      - alertname: SeguePublishesSlowed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: n1 slows publishes, because its disk cannot keep up with the garbage.
              runbook_url: docs/how-to/respond-to-alerts.md#seguepublishesslowed

  - interval: 1m
    input_series:
      - {series: 'segue_node_failed_moves{member="n1"}', values: 0x4 1x5}
    alert_rule_test:
      - {alertname: SegueMoveFailed, eval_time: 5m}
      - alertname: SegueMoveFailed
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1}
            exp_annotations:
              summary: n1 gave up moving a shard.
              runbook_url: docs/how-to/respond-to-alerts.md#seguemovefailed

  - interval: 1m
    input_series:
      - {series: 'segue_node_moves{member="n1", direction="out"}', values: 1x35}
      - {series: 'segue_node_move_remaining_bytes{member="n1"}', values: 0x35}
      - {series: 'segue_node_moves{member="n2", direction="out"}', values: 1x35}
      - {series: 'segue_node_move_remaining_bytes{member="n2"}', values: 9e9-1e8x35}
      - {series: 'segue_node_etcd_reachable{member="n1"}', values: 1x35}
    alert_rule_test:
      - {alertname: SegueMoveStalled, eval_time: 29m}
      - alertname: SegueMoveStalled
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: warning, member: n1, direction: out}
            exp_annotations:
              summary: The shard moves of n1 make no progress.
              runbook_url: docs/how-to/respond-to-alerts.md#seguemovestalled

  - interval: 1m
    input_series:
      - {series: 'segue_router_cluster_alarms{member="r1", alarm="resize_blocked"}', values: 0 1x5}
      - {series: 'segue_router_cluster_alarms{member="r2", alarm="resize_blocked"}', values: 0 1x5}
      - {series: 'segue_router_cluster_alarms{member="r1", alarm="clock_skew"}', values: 1x6}
    alert_rule_test:
      - {alertname: SegueResizeBlocked, eval_time: 3m}
      - alertname: SegueResizeBlocked
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The resize of a queue has been blocked for minutes.
              runbook_url: docs/how-to/respond-to-alerts.md#segueresizeblocked

  - interval: 1m
    input_series:
      - {series: 'segue_router_cluster_alarms{member="r1", alarm="catalog_full"}', values: 0 1x5}
    alert_rule_test:
      - {alertname: SegueCatalogFull, eval_time: 3m}
      - alertname: SegueCatalogFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The catalog has little room for more queues and bindings.
              runbook_url: docs/how-to/respond-to-alerts.md#seguecatalogfull

  - interval: 1m
    input_series:
      - {series: 'segue_router_cluster_alarms{member="r1", alarm="etcd_member"}', values: 0 0 1x3}
    alert_rule_test:
      - {alertname: SegueEtcdMemberDown, eval_time: 1m}
      - alertname: SegueEtcdMemberDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: An etcd member has been unreachable for over a minute. Another failure can stop shards.
              runbook_url: docs/how-to/respond-to-alerts.md#segueetcdmemberdown

  - interval: 1m
    input_series:
      - {series: 'segue_router_cluster_alarms{member="r1", alarm="keys_full"}', values: 0 1x5}
    alert_rule_test:
      - {alertname: SegueKeysFull, eval_time: 3m}
      - alertname: SegueKeysFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: A node refuses new retained topics or last-value keys.
              runbook_url: docs/how-to/respond-to-alerts.md#seguekeysfull

  - interval: 1m
    input_series:
      - {series: 'segue_node_stopped_queues{member="n1", vhost="shop", queue="orders"}', values: 1x5}
      - {series: 'segue_node_stopped_queues{member="n2", vhost="shop", queue="orders"}', values: 1x5}
      - {series: 'segue_node_stopped_queues{member="n1"}', values: 0x5}
      - {series: 'segue_node_stopped_queues{member="n2"}', values: 1x5}
    alert_rule_test:
      - {alertname: SegueQueueStopped, eval_time: 0m}
      - alertname: SegueQueueStopped
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, vhost: shop, queue: orders}
            exp_annotations:
              summary: >-
                Queue orders in virtual host shop accepts no publishes, because its backlog has nearly filled a disk.
              runbook_url: docs/how-to/respond-to-alerts.md#seguequeuestopped
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: A queue accepts no publishes, because its backlog has nearly filled a disk.
              runbook_url: docs/how-to/respond-to-alerts.md#seguequeuestopped

  - interval: 1m
    input_series:
      - {series: 'segue_router_node_clock_skew_seconds{member="r1", node="n1"}', values: -7x11}
      - {series: 'segue_router_node_clock_skew_seconds{member="r1", node="n2"}', values: 0x11}
    alert_rule_test:
      - {alertname: SegueClockSkew, eval_time: 9m}
      - alertname: SegueClockSkew
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, node: n1}
            exp_annotations:
              summary: The clock of n1 differs from that of a router.
              runbook_url: docs/how-to/respond-to-alerts.md#segueclockskew

  - interval: 1m
    input_series:
      - {series: 'segue_router_oauth_keys_failing{member="r1"}', values: 1x7}
      - {series: 'segue_router_oauth_keys_failing{member="r2"}', values: 1 1 0x5}
    alert_rule_test:
      - {alertname: SegueSigningKeysFailing, eval_time: 4m}
      - alertname: SegueSigningKeysFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, member: r1}
            exp_annotations:
              summary: r1 cannot load the identity provider's signing keys.
              runbook_url: docs/how-to/respond-to-alerts.md#seguesigningkeysfailing

  - interval: 1m
    input_series:
      - {series: 'segue_router_cluster_alarms{member="r1", alarm="certificate"}', values: 0 0 1x3}
      - {series: 'segue_router_cluster_alarms{member="r2", alarm="certificate"}', values: 0x5}
    alert_rule_test:
      - {alertname: SegueCertificateExpires, eval_time: 1m}
      - alertname: SegueCertificateExpires
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: A certificate of a router or node expires soon.
              runbook_url: docs/how-to/respond-to-alerts.md#seguecertificateexpires
