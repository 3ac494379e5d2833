#include "client/wire/convert.h"

#include <fmt/core.h>
#include <google/protobuf/io/coded_stream.h>

#include <charconv>
#include <climits>

#include "client/wire/header_writer.h"
#include "common/base/utf8.h"
#include "common/catalog/replica_summary.h"

namespace segue::client {

namespace {

// Protobuf allows 100 levels of nesting, and each nested table uses three of them.
constexpr int kMaxDepth = 24;

Properties from_wire(const v1::Properties& wire) {
  Properties properties;
  properties.content_type = wire.content_type();
  properties.content_encoding = wire.content_encoding();
  properties.headers = client::from_wire(wire.headers());
  properties.delivery_mode = wire.delivery_mode();
  properties.priority = wire.priority();
  properties.correlation_id = wire.correlation_id();
  properties.reply_to = wire.reply_to();
  const std::string& expiration = wire.expiration();
  std::int64_t ms = 0;
  const auto [end, failed] =
      std::from_chars(expiration.data(), expiration.data() + expiration.size(), ms);
  if (failed == std::errc() && end == expiration.data() + expiration.size()) {
    properties.expiration = std::chrono::milliseconds(ms);
  }
  properties.message_id = wire.message_id();
  if (wire.timestamp_ms() != 0) {
    properties.timestamp = Timestamp(std::chrono::milliseconds(wire.timestamp_ms()));
  }
  properties.type = wire.type();
  properties.user_id = wire.user_id();
  properties.app_id = wire.app_id();
  properties.delay = std::chrono::milliseconds(wire.delay_ms());
  if (wire.deliver_at_ms() != 0) {
    properties.deliver_at = Timestamp(std::chrono::milliseconds(wire.deliver_at_ms()));
  }
  properties.group_id = wire.group_id();
  properties.amqp_encoding = wire.amqp_encoding();
  return properties;
}

Traffic traffic_of(const v1::Traffic& wire) {
  return {wire.published(),    wire.delivered(),    wire.acked(),
          wire.publish_rate(), wire.deliver_rate(), wire.ack_rate()};
}

Error invalid(std::string entity, std::string text) {
  return Error{ErrorCode::kInvalidArgument, std::move(entity), std::move(text)};
}

Status check_string(std::string_view field, const std::string& text) {
  return is_utf8(text) ? Status() : not_utf8_error(field);
}

Error too_deep() {
  return invalid(
      {}, fmt::format("tables are nested more than {} levels deep; flatten them", kMaxDepth));
}

Status check_table(const Table& table, int depth);

Status check_value(const std::string& name, const Value& value, int depth) {
  if (const auto* text = value.as<std::string>()) return check_string(name, *text);
  if (const auto* table = value.as<Table>()) return check_table(*table, depth + 1);
  if (const auto* array = value.as<Array>()) {
    if (depth > kMaxDepth) return too_deep();
    for (const Value& element : *array) {
      if (Status checked = check_value(name, element, depth + 1); !checked) return checked;
    }
  }
  return {};
}

Status check_table(const Table& table, int depth) {
  if (depth > kMaxDepth) return too_deep();
  for (const auto& [name, value] : table) {
    if (Status checked = check_string("table key", name); !checked) return checked;
    if (Status checked = check_value(name, value, depth); !checked) return checked;
  }
  return {};
}

}  // namespace

void to_wire(const Value& value, v1::FieldValue* wire) {
  // Parsing would reject text from a command line that is not UTF-8, which the CLI must still
  // print.
  if (const auto* text = value.as<std::string>()) return wire->set_string_value(*text);
  const std::string bytes = serialize_value(value);
  google::protobuf::io::CodedInputStream input(reinterpret_cast<const std::uint8_t*>(bytes.data()),
                                               static_cast<int>(bytes.size()));
  input.SetRecursionLimit(INT_MAX);  // JSON input may be nested more deeply than protobuf's default
  const bool parsed = wire->ParseFromCodedStream(&input);
  SEGUE_CHECK(parsed);
}

Value from_wire(const v1::FieldValue& wire) {
  switch (wire.kind_case()) {
    case v1::FieldValue::kBoolValue:
      return wire.bool_value();
    case v1::FieldValue::kIntValue:
      return wire.int_value();
    case v1::FieldValue::kDoubleValue:
      return wire.double_value();
    case v1::FieldValue::kStringValue:
      return wire.string_value();
    case v1::FieldValue::kBytesValue:
      return Bytes{wire.bytes_value()};
    case v1::FieldValue::kTimestampMs:
      return Timestamp(std::chrono::milliseconds(wire.timestamp_ms()));
    case v1::FieldValue::kTableValue:
      return client::from_wire(wire.table_value().fields());
    case v1::FieldValue::kArrayValue: {
      Array array;
      for (const v1::FieldValue& element : wire.array_value().values()) {
        array.push_back(from_wire(element));
      }
      return array;
    }
    case v1::FieldValue::KIND_NOT_SET:
      break;
  }
  return {};
}

void to_wire(const Table& table, FieldMap* fields) {
  for (const auto& [name, value] : table) to_wire(value, &(*fields)[name]);
}

Table from_wire(const FieldMap& fields) {
  Table table;
  for (const auto& [name, value] : fields) table.emplace(name, from_wire(value));
  return table;
}

MessageHeader from_wire(const v1::MessageHeader& wire) {
  MessageHeader header;
  header.exchange = wire.exchange();
  header.routing_key = wire.routing_key();
  header.mandatory = wire.mandatory();
  if (wire.has_properties()) header.properties = from_wire(wire.properties());
  return header;
}

Error from_wire(const v1::Error& wire) {
  const bool usable = wire.code() > 0 && wire.code() <= 0xFFFF;
  const bool missing = wire.cause().reason() == v1::ErrorCause::NO_SUCH_OBJECT;
  return Error{usable ? static_cast<ErrorCode>(wire.code()) : ErrorCode::kInternalError,
               wire.entity(), wire.text(),
               missing ? ErrorReason::kNoSuchObject : ErrorReason::kOther};
}

Error from_status(const segue::Status& status) {
  // Codes from 700 are internal and have no public equivalent.
  const auto number = static_cast<std::uint16_t>(status.code());
  const ErrorCode code = status.code() == Code::kInvalidConfig ? ErrorCode::kInvalidArgument
                         : number >= 700                       ? ErrorCode::kInternalError
                                                               : static_cast<ErrorCode>(number);
  return Error{code, {}, status.message()};
}

Durability from_wire(v1::Durability wire) {
  switch (wire) {
    case v1::DURABILITY_SYNC:
      return Durability::kSync;
    case v1::DURABILITY_INTERVAL:
      return Durability::kInterval;
    case v1::DURABILITY_TRANSIENT:
      return Durability::kTransient;
    default:
      return Durability::kUnknown;
  }
}

QueueDescription from_wire(const v1::QueueDescription& wire) {
  QueueDescription queue;
  queue.name = wire.name();
  queue.id = wire.id();
  queue.shard = wire.shard();
  queue.node = wire.node();
  queue.durable = wire.durable();
  queue.exclusive = wire.exclusive();
  queue.auto_delete = wire.auto_delete();
  queue.arguments = from_wire(wire.arguments());
  queue.implied_arguments = from_wire(wire.implied_arguments());
  queue.available = wire.available();
  queue.ready = wire.ready();
  queue.unacked = wire.unacked();
  queue.consumers = wire.consumers();
  queue.bytes = wire.bytes();
  queue.disk_bytes = wire.disk_bytes();
  queue.memory_bytes = wire.memory_bytes();
  queue.enqueued_total = wire.enqueued_total();
  queue.delivered_total = wire.delivered_total();
  queue.settled_total = wire.settled_total();
  queue.dead_lettering = wire.dead_lettering();
  queue.dead_letter_dropped = wire.dead_letter_dropped();
  queue.expired_total = wire.expired_total();
  queue.dropped_total = wire.dropped_total();
  queue.deduplicated_total = wire.deduplicated_total();
  queue.dedupe_entries = wire.dedupe_entries();
  queue.dedupe_bytes = wire.dedupe_bytes();
  queue.groups = wire.groups();
  for (const v1::EffectiveSetting& setting : wire.effective()) {
    queue.effective.push_back({setting.name(), from_wire(setting.value()), setting.origin()});
  }
  queue.delayed = wire.delayed();
  queue.traffic = traffic_of(wire.traffic());
  queue.head_age = std::chrono::milliseconds(wire.head_age_ms());
  for (const v1::DiscardCount& count : wire.discards()) {
    queue.discards.push_back({count.reason(), count.dropped(), count.dead_lettered()});
  }
  return queue;
}

PolicyDescription from_wire(const v1::PolicyDefinition& wire) {
  return {wire.name(),
          wire.pattern(),
          wire.apply_to(),
          wire.priority(),
          from_wire(wire.definition()),
          !wire.no_inherit(),
          wire.is_operator()};
}

ExchangeDescription from_wire(const v1::ExchangeDescription& wire) {
  return {wire.name(),
          wire.type(),
          wire.durable(),
          wire.auto_delete(),
          wire.internal(),
          wire.bindings(),
          from_wire(wire.arguments())};
}

BindingDescription from_wire(const v1::BindingDescription& wire) {
  return {wire.exchange(),
          wire.queue(),
          wire.routing_key(),
          wire.number(),
          from_wire(wire.arguments()),
          wire.to_exchange()};
}

ClusterDescription from_wire(const v1::ClusterStatusOk& wire) {
  ClusterDescription cluster;
  cluster.cluster = wire.cluster();
  cluster.version = wire.version();
  cluster.shard_count = wire.shard_count();
  cluster.catalog_index = wire.catalog_index();
  cluster.catalog_leader = wire.catalog_leader();
  cluster.catalog_available = wire.catalog_available();
  cluster.link_heartbeat = std::chrono::milliseconds(wire.link_heartbeat_ms());
  for (const auto& router : wire.routers()) {
    cluster.routers.push_back({router.id(), router.endpoint(), router.self(), router.sessions(),
                               router.unconfirmed(), std::chrono::milliseconds(router.uptime_ms()),
                               router.pid(), router.machine(), router.down(), router.memory_bytes(),
                               router.memory_limit()});
  }
  for (const auto& node : wire.nodes()) {
    cluster.nodes.push_back({node.id(),
                             node.endpoint(),
                             node.connected(),
                             node.shards(),
                             node.queues(),
                             node.memory_bytes(),
                             node.memory_limit(),
                             node.disk_free_bytes(),
                             node.wal_bytes(),
                             node.blocked_reason(),
                             std::chrono::milliseconds(node.uptime_ms()),
                             node.ready(),
                             node.unacked(),
                             std::chrono::milliseconds(node.silent_ms()),
                             node.pid(),
                             node.machine(),
                             node.quarantined(),
                             node.draining(),
                             std::chrono::milliseconds(node.clock_skew_ms()),
                             traffic_of(node.traffic()),
                             node.consumers(),
                             node.zone(),
                             node.etcd_problem()});
  }
  for (const auto& shard : wire.shards()) cluster.shards.push_back(from_wire(shard));
  return cluster;
}

namespace {

ReplicaDescription replica_of(const v1::ShardDescription& shard, const std::string& node,
                              bool in_sync) {
  ReplicaDescription replica{node, in_sync};
  for (const v1::ReplicaReport& report : shard.replicas()) {
    if (report.node() != node) continue;
    replica.answered = true;
    if (report.role() == v1::ReplicaReport::ROLE_NONE) continue;
    replica.position = {report.last_epoch(), report.last_index(), report.committed(),
                        report.last_message_ms()};
  }
  const v1::ReplicaReport::Follower& follower = follower_report(shard, node);
  replica.rebuilding = follower.rebuilding();
  replica.lag_entries = follower.lag_entries();
  replica.lag_bytes = follower.lag_bytes();
  return replica;
}

ShardReplication replication_of(const v1::ShardDescription& shard) {
  ShardReplication replication{shard.placement().home(), is_under_replicated(shard)};
  const v1::ReplicaSet& newest = newest_replica_set(shard);
  replication.version = newest.version();
  replication.record = newest.SerializeAsString();
  for (const auto& replica : newest.replicas()) {
    replication.replicas.push_back(replica_of(shard, replica.node(), replica.in_sync()));
    replication.needed_nodes.insert(replica.node());
  }
  for (const auto& replica : shard.placement().replica_set().replicas()) {
    replication.needed_nodes.insert(replica.node());
  }
  for (const v1::ReplicaReport& report : shard.replicas()) {
    if (find_replica(newest, report.node()) != nullptr) continue;
    replication.unlisted.push_back(replica_of(shard, report.node(), false));
  }
  return replication;
}

}  // namespace

ShardDescription from_wire(const v1::ShardDescription& wire) {
  ShardDescription shard{wire.shard(), wire.node(), wire.available(), wire.queues(),
                         wire.blocked_reason()};
  const v1::ShardPlacement& placement = wire.placement();
  shard.epoch = placement.epoch();
  shard.move_target = placement.move().target();
  shard.move_bytes_per_second = placement.move().bytes_per_second();
  shard.previous_node = placement.previous_node();
  shard.move_failure = placement.move_failure();
  shard.problem = wire.problem();
  if (placement.mode() != v1::ShardPlacement::MODE_SINGLE) shard.replication = replication_of(wire);
  if (!wire.has_report()) return shard;
  const v1::ShardReport& report = wire.report();
  shard.report = ShardReport{
      report.serving(),      report.bytes(),       static_cast<ShardReport::Phase>(report.phase()),
      report.copied_bytes(), report.total_bytes(), std::chrono::milliseconds(report.elapsed_ms()),
      report.problem()};
  return shard;
}

v1::ClusterChange to_wire(const ClusterChange& change) {
  // The router cannot parse invalid UTF-8. Escaping keeps valid ids intact and invalid ones
  // invalid.
  v1::ClusterChange wire;
  for (const auto& [id, endpoint] : change.add) {
    v1::NodeMember& node = *wire.add_add();
    node.set_id(printable(id));
    node.set_endpoint(printable(endpoint));
  }
  for (const std::string& id : change.drain) wire.add_drain(printable(id));
  for (const std::string& id : change.cancel_drain) wire.add_cancel_drain(printable(id));
  for (const std::string& id : change.remove) wire.add_remove(printable(id));
  for (const auto& [shard, target] : change.move) {
    v1::PlannedMove& move = *wire.add_move();
    move.set_shard(shard);
    move.set_target(printable(target));
  }
  for (const std::uint32_t shard : change.cancel_move) wire.add_cancel_move(shard);
  wire.set_rebalance(change.rebalance);
  if (change.bytes_per_second) wire.set_bytes_per_second(*change.bytes_per_second);
  wire.set_dry_run(change.dry_run);
  return wire;
}

std::vector<PlannedMove> from_wire(const v1::ClusterChangeOk& wire) {
  std::vector<PlannedMove> moves;
  for (const v1::PlannedMove& move : wire.moves()) {
    moves.push_back(
        {move.shard(), move.source(), move.target(), move.bytes(), move.bytes_per_second()});
  }
  return moves;
}

namespace {

std::string state_name(v1::SegmentDescription::State state) {
  switch (state) {
    case v1::SegmentDescription::STATE_ACTIVE:
      return "active";
    case v1::SegmentDescription::STATE_FULL:
      return "full";
    case v1::SegmentDescription::STATE_SEALED:
      return "sealed";
    case v1::SegmentDescription::STATE_COMPACTING:
      return "compacting";
    case v1::SegmentDescription::STATE_MERGING:
      return "merging";
    default:
      return "unknown";
  }
}

}  // namespace

QueueSegments from_wire(const v1::ListSegmentsOk& wire) {
  QueueSegments files;
  files.node = wire.node();
  files.paused = wire.paused();
  files.running = wire.running();
  for (const auto& segment : wire.segments()) {
    files.segments.push_back({state_name(segment.state()), segment.first(), segment.last(),
                              segment.generation(), segment.bytes(), segment.valid_bytes(),
                              segment.messages(), segment.valid(), segment.priority()});
    if (segment.has_expires_ms()) {
      files.segments.back().expires = Timestamp(std::chrono::milliseconds(segment.expires_ms()));
    }
  }
  return files;
}

GarbageDescription from_wire(const v1::GarbageDescription& wire) {
  GarbageDescription garbage;
  garbage.node = wire.node();
  if (wire.has_error()) garbage.error = from_wire(wire.error());
  garbage.paused = wire.paused();
  garbage.running = wire.running();
  garbage.debt_bytes = wire.debt_bytes();
  garbage.waiting_queues = wire.waiting_queues();
  garbage.paused_queues = wire.paused_queues();
  garbage.copies = wire.copies();
  garbage.failed_copies = wire.failed_copies();
  garbage.copied_bytes = wire.copied_bytes();
  garbage.reclaimed_bytes = wire.reclaimed_bytes();
  garbage.dropped_bytes = wire.dropped_bytes();
  garbage.bytes_per_second = wire.bytes_per_second();
  garbage.last_pause = std::chrono::microseconds(wire.last_pause_us());
  garbage.longest_pause = std::chrono::microseconds(wire.longest_pause_us());
  garbage.scrub_bytes_per_second = wire.scrub_bytes_per_second();
  garbage.scrubbed_bytes = wire.scrubbed_bytes();
  garbage.scrub_passes = wire.scrub_passes();
  garbage.last_scrub_ago = std::chrono::milliseconds(wire.last_scrub_ago_ms());
  garbage.scrub_found = wire.scrub_found();
  return garbage;
}

v1::CollectGarbage::Action to_wire(GarbageAction action) {
  switch (action) {
    case GarbageAction::kStatus:
      return v1::CollectGarbage::ACTION_STATUS;
    case GarbageAction::kRun:
      return v1::CollectGarbage::ACTION_RUN;
    case GarbageAction::kPause:
      return v1::CollectGarbage::ACTION_PAUSE;
    case GarbageAction::kResume:
      return v1::CollectGarbage::ACTION_RESUME;
  }
  return v1::CollectGarbage::ACTION_STATUS;
}

BackupDescription from_wire(const v1::NodeBackupOk& wire) {
  using State = BackupDescription::State;
  BackupDescription backup;
  switch (wire.state()) {
    case v1::NodeBackupOk::STATE_RUNNING:
      backup.state = State::kRunning;
      break;
    case v1::NodeBackupOk::STATE_DONE:
      backup.state = State::kDone;
      break;
    case v1::NodeBackupOk::STATE_FAILED:
      backup.state = State::kFailed;
      break;
    default:
      break;
  }
  backup.target = wire.target();
  if (wire.has_failure()) backup.failure = from_wire(wire.failure());
  backup.files = wire.files();
  backup.copied_bytes = wire.copied_bytes();
  backup.total_bytes = wire.total_bytes();
  return backup;
}

v1::NodeBackup::Action to_wire(BackupAction action) {
  switch (action) {
    case BackupAction::kStatus:
      return v1::NodeBackup::ACTION_STATUS;
    case BackupAction::kStart:
      return v1::NodeBackup::ACTION_START;
    case BackupAction::kCancel:
      return v1::NodeBackup::ACTION_CANCEL;
  }
  return v1::NodeBackup::ACTION_STATUS;
}

Status check_text(const google::protobuf::Message& message) {
  using google::protobuf::FieldDescriptor;
  const auto* reflection = message.GetReflection();
  std::vector<const FieldDescriptor*> fields;
  reflection->ListFields(message, &fields);
  for (const FieldDescriptor* field : fields) {
    Status checked;
    if (field->is_repeated()) continue;
    if (field->cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE) {
      checked = check_text(reflection->GetMessage(message, field));
    } else if (field->type() == FieldDescriptor::TYPE_STRING) {
      checked = check_string(field->name(), reflection->GetString(message, field));
    }
    if (!checked) return checked;
  }
  return {};
}

Status check_table(const Table& table) {
  return check_table(table, 0);
}

Error not_utf8_error(std::string_view field) {
  return invalid(std::string(field),
                 fmt::format("'{}' is not valid UTF-8; use Bytes for binary data", field));
}

}  // namespace segue::client
