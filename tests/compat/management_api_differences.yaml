# The differences between RabbitMQ 4.2's management API and Segue's, for test_management_api.py. An entry without
# `fields` lists routes that return another status. Otherwise Segue omits the fields. Both may use * as a wildcard.

- reason: Segue has no console extensions, feature flags or deprecated features.
  routes: [extensions, feature-flags, deprecated-features]
  fields: ["[]"]

- reason: These describe the Erlang runtime, or RabbitMQ's own storage and statistics database.
  routes: ["*"]
  fields: [garbage_collection, reductions*, cached_segments, pending_raft_commands, storage_version, internal,
           internal_owner, "*_paged_out", "*_ram", "*_persistent", idle_since, erlang_*, crypto_lib_version, contexts,
           statistics_db_event_queue, sample_retention_policies, message_stats.disk_*, "listeners[].socket_opts",
           cluster_state, "*_tags"]
- reason: The same, for a node.
  routes: [nodes*]
  fields: [applications, cluster_links, context_switches*, "enabled_plugins[]", gc_*, io_*, mnesia_*, msg_store_*,
           queue_index_*, metrics_gc_queue_length, net_ticktime, proc_used*, ra_open_file_metrics, memory.*,
           mem_calculation_strategy]

- reason: Clients connect to routers, so a node has none of these.
  routes: [nodes, "nodes/{name}"]
  fields: [auth_mechanisms, exchange_types, channel_*, connection_*, sockets_*, rabbitmq_version]

- reason: The audit log records who made a change, and failed logins.
  routes: ["*"]
  fields: [user_who_performed_action]
- reason: The same.
  routes: [auth/attempts/*]

- reason: It is a deprecated alias of `definitions`.
  routes: [all-configuration]
- reason: A password in a URL ends up in logs. Use `segue user hash`.
  routes: [auth/hash_password/*]

- reason: A virtual host's limits are in `vhost-limits` and in the export's `vhosts`, and not repeated as parameters.
  routes: [parameters, definitions*]
  fields: ["[]", "parameters[].value.max-queues"]
- reason: These only describe the export or its origin, and an import does not need them.
  routes: [definitions*]
  fields: [explanation, original_*, rabbitmq_definition_format, global_parameters, description, limits, metadata]
- reason: The first global parameter is RabbitMQ's list of cluster tags, and Segue's cluster name.
  routes: ["global-parameters/{name}"]
  fields: [value]
- reason: A virtual host reports a default queue type only if one was set.
  routes: [vhosts*, definitions]
  fields: ["*default_queue_type"]
- reason: These explain a result to people.
  routes: [health/*, overview]
  fields: [reason, protocols, "exchange_types[].description"]

# Segue could report the remaining fields, but does not measure or collect them yet.

- reason: Confirms and the kinds of delivery are not counted separately, nor is the traffic per binding or channel.
  routes: [overview, queues*]
  fields: [message_stats.confirm*, message_stats.deliver, message_stats.deliver_details, message_stats.deliver_no_ack*,
           message_stats.get*, "message_stats.*_unroutable*", incoming, deliveries]
- reason: The same.
  routes: [exchanges*, vhosts*, "*channel*"]
  fields: [message_stats, incoming, outgoing, deliveries, publishes]
- reason: The rate at which a count changes is not kept.
  routes: [overview, queues*, vhosts*, nodes*]
  fields: ["*messages*_details", mem_used_details, disk_free_details, churn_rates, queue_created*, queue_declared*,
           queue_deleted*]
- reason: A queue's node does not report these.
  routes: [queues*]
  fields: [message_bytes_unacknowledged, "*_consumer_tag"]
- reason: Virtual hosts have no message or traffic counts, and no protection from deletion.
  routes: [vhosts, "vhosts/{name}"]
  fields: [messages*, recv_oct*, send_oct*, protected_from_deletion]
- reason: A router does not report the encryption, the tuning or the traffic of a connection.
  routes: ["*connections*", "*channel*", consumers*, queues*]
  fields: [ssl*, peer_cert_*, channel_max, frame_max, timeout, recv_*, send_*]
- reason: A channel's transaction and consumers are not reported. `consumers` has the channel of each consumer.
  routes: ["*channel*"]
  fields: [acks_uncommitted, messages_uncommitted, consumer_details]
- reason: A node's process and files are described by its metrics and its configuration.
  routes: [nodes, "nodes/{name}"]
  fields: [fd_used*, db_dir, config_files, log_files]
