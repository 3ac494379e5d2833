#include "router/nodes/partition_requests.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "common/catalog/partitions.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

constexpr int kPartitionShift = 57;
constexpr std::uint64_t kPositionMask = (std::uint64_t{1} << kPartitionShift) - 1;
static_assert(kMaxListedPartitions < 1 << (64 - kPartitionShift));
constexpr int kMaxBlockedKeys = 3;

/// Returns the queue itself, followed by its partitions from the oldest to the newest.
std::vector<v1::Partition> members_of(const v1::QueueDefinition& queue) {
  std::vector<v1::Partition> members(queue.partitions().begin(), queue.partitions().end());
  if (find_partition(queue, queue.id()) == nullptr) {
    members.emplace_back().set_id(queue.id());
    members.back().set_shard(queue.shard());
  }
  std::ranges::sort(members, {}, &v1::Partition::id);
  return members;
}

/// Adds every 64-bit count and every rate of `part` to `sum`.
void add_numbers(const google::protobuf::Message& part, google::protobuf::Message& sum) {
  const google::protobuf::Reflection& access = *part.GetReflection();
  std::vector<const google::protobuf::FieldDescriptor*> fields;
  access.ListFields(part, &fields);
  for (const auto* field : fields) {
    if (field->cpp_type() == google::protobuf::FieldDescriptor::CPPTYPE_UINT64)
      access.SetUInt64(&sum, field, access.GetUInt64(sum, field) + access.GetUInt64(part, field));
    if (field->cpp_type() == google::protobuf::FieldDescriptor::CPPTYPE_DOUBLE)
      access.SetDouble(&sum, field, access.GetDouble(sum, field) + access.GetDouble(part, field));
  }
}

void add_description(const v1::QueueDescription& part, v1::QueueDescription& sum) {
  const double capacity = std::min(sum.consumer_capacity(), part.consumer_capacity());
  const std::uint64_t age_ms = std::max(sum.head_age_ms(), part.head_age_ms());
  if (part.ready() > 0 && age_ms == part.head_age_ms())
    sum.set_head_timestamp_ms(part.head_timestamp_ms());
  const std::uint64_t shortfall_ms =
      std::max(sum.dedupe_shortfall_ms(), part.dedupe_shortfall_ms());
  add_numbers(part, sum);
  add_numbers(part.traffic(), *sum.mutable_traffic());
  sum.mutable_busiest_keys()->MergeFrom(part.busiest_keys());
  sum.mutable_resize_blockers()->MergeFrom(part.resize_blockers());
  if (part.has_oldest_delivery() &&
      part.oldest_delivery().age_ms() >= sum.oldest_delivery().age_ms())
    *sum.mutable_oldest_delivery() = part.oldest_delivery();
  if (part.has_crowded_key() && part.crowded_key().messages() >= sum.crowded_key().messages())
    *sum.mutable_crowded_key() = part.crowded_key();
  if (part.repeated_timeout().count() > sum.repeated_timeout().count())
    *sum.mutable_repeated_timeout() = part.repeated_timeout();
  for (const v1::BlockedKey& blocked : part.blocked_keys()) {
    if (sum.blocked_keys_size() < kMaxBlockedKeys) *sum.add_blocked_keys() = blocked;
  }
  sum.set_consumer_capacity(capacity);
  sum.set_head_age_ms(age_ms);
  sum.set_dedupe_shortfall_ms(shortfall_ms);
  sum.set_consumers(std::max(sum.consumers(), part.consumers()));
  sum.set_recent_gets(sum.recent_gets() || part.recent_gets());
  for (const v1::DiscardCount& count : part.discards()) {
    auto& discards = *sum.mutable_discards();
    const auto known = std::ranges::find(discards, count.reason(), &v1::DiscardCount::reason);
    if (known == discards.end()) {
      discards.Add()->CopyFrom(count);
    } else {
      add_numbers(count, *known);
    }
  }
}

/// Combines the replies of members_of().
v1::QueueReply combine(std::vector<v1::QueueReply>& replies,
                       const std::vector<v1::Partition>& members, bool is_status) {
  const auto answered = std::ranges::find(replies, false, &v1::QueueReply::has_error);
  if (answered == replies.end() || is_not_found(replies.front().error())) return replies.front();
  v1::QueueReply sum = *answered;
  for (std::size_t i = 0; i < replies.size(); ++i) {
    const v1::QueueReply& reply = replies[i];
    // A partition that has just been deleted was empty. It must not appear as unavailable.
    if (reply.has_error() && !is_not_found(reply.error())) {
      if (!is_status) return reply;
      sum.mutable_queue()->set_available(false);
      continue;
    }
    v1::PartitionDescription& partition = *sum.mutable_queue()->add_partitions();
    partition.mutable_partition()->set_id(members[i].id());
    partition.set_available(true);
    partition.set_ready(reply.queue().ready());
    partition.set_unacked(reply.queue().unacked());
    if (&reply == &*answered || reply.has_error()) continue;
    sum.set_purged(sum.purged() + reply.purged());
    add_description(reply.queue(), *sum.mutable_queue());
  }
  return sum;
}

/// Makes a partition's positions those of the queue, and lets the cursor continue with the next
/// one.
void translate_page(std::uint64_t member, std::uint64_t id, std::optional<std::uint64_t> next_id,
                    v1::QueueReply& reply) {
  if (member > 0 && is_not_found(reply.error())) reply.clear_error();
  const std::uint64_t prefix = member << kPartitionShift;
  v1::BrowseOk& page = *reply.mutable_browse();
  for (v1::Range& positions : *page.mutable_positions()) {
    positions.set_first(prefix | positions.first());
    positions.set_last(prefix | positions.last());
  }
  const bool advances = !page.more() && next_id && !reply.has_delivery();
  page.set_through(advances ? (member + 1) << kPartitionShift : prefix | page.through());
  page.set_partition(advances ? *next_id : id);
  page.set_more(page.more() || next_id);
}

/// Returns `request` for the partition at index `member` of members_of(). A request to cancel
/// delayed messages keeps only the positions in that partition.
v1::QueueRequest part_for(std::uint64_t member, v1::QueueRequest request) {
  if (!request.has_cancel_delayed()) return request;
  auto& positions = *request.mutable_cancel_delayed()->mutable_positions();
  const std::uint64_t low = member << kPartitionShift;
  for (const v1::Range& range : std::exchange(positions, {})) {
    if (range.last() < low || range.first() > (low | kPositionMask)) continue;
    v1::Range& part = *positions.Add();
    part.set_first(std::max(range.first(), low) & kPositionMask);
    part.set_last(std::min(range.last(), low | kPositionMask) & kPositionMask);
  }
  return request;
}

}  // namespace

void send_to_partitions(NodeRequests& requests, ShardRoutes& routes,
                        const v1::QueueDefinition& queue, const v1::QueueRequest& request,
                        CatalogIndex required_index, NodeRequests::Options options,
                        NodeRequests::Callback callback) {
  std::vector<v1::Partition> members = members_of(queue);
  const auto route_of = [&](const v1::Partition& member) -> const ShardRoute& {
    return routes.of(ShardId(static_cast<std::uint16_t>(member.shard())));
  };
  if (request.has_list_segments()) {
    v1::QueueReply reply;
    *reply.mutable_error() = make_error(Code::kPreconditionFailed, queue.name(),
                                        "the segments of a partitioned queue cannot be listed; to "
                                        "collect its garbage, run `segue gc run` without a queue");
    return callback(reply, {});
  }
  if (request.has_browse()) {
    const v1::Browse& browse = request.browse();
    std::uint64_t member = browse.after() >> kPartitionShift;
    if (browse.partition() != 0) {
      const auto found =
          std::ranges::lower_bound(members, browse.partition(), {}, &v1::Partition::id);
      member = static_cast<std::uint64_t>(found - members.begin());
    }
    member = std::min<std::uint64_t>(member, members.size() - 1);
    const std::uint64_t id = members[member].id();
    std::optional<std::uint64_t> next_id;
    if (member + 1 < members.size()) next_id = members[member + 1].id();
    // If the cursor's partition has been drained and deleted, start at the beginning of the next.
    const bool is_deleted = browse.partition() != 0 && browse.partition() < id;
    v1::QueueRequest part = request;
    part.set_queue_id(id);
    part.mutable_browse()->set_after(is_deleted ? 0 : browse.after() & kPositionMask);
    requests.send(route_of(members[member]), std::move(part), required_index, options,
                  [member, id, next_id, done = std::move(callback)](v1::QueueReply& reply,
                                                                    SharedBytes bodies) {
                    translate_page(member, id, next_id, reply);
                    done(reply, std::move(bodies));
                  });
    return;
  }
  // A declare must not wait for one partition while the others can serve the client.
  if (request.has_status() &&
      std::ranges::any_of(members, [&](const auto& member) { return route_of(member).usable(); })) {
    options.wait_for_node = false;
  }
  struct Join {
    std::vector<v1::Partition> members;
    std::vector<v1::QueueReply> replies;
    std::size_t missing;
    NodeRequests::Callback done;
  };
  const std::size_t count = members.size();
  const auto join = std::make_shared<Join>(
      Join{std::move(members), std::vector<v1::QueueReply>(count), count, std::move(callback)});
  for (std::size_t i = 0; i < count; ++i) {
    v1::QueueRequest part = part_for(i, request);
    part.set_queue_id(join->members[i].id());
    requests.send(
        route_of(join->members[i]), std::move(part), required_index, options,
        [join, i, is_status = request.has_status()](v1::QueueReply& reply, const SharedBytes&) {
          join->replies[i] = std::move(reply);
          if (--join->missing > 0) return;
          v1::QueueReply sum = combine(join->replies, join->members, is_status);
          join->done(sum, {});
        });
  }
}

void relay_rate_use(const CatalogState& catalog, ShardRoutes& routes, const Node& sender,
                    const v1::ConsumerEvents& events) {
  for (const v1::ConsumerEvent& event : events.events()) {
    if (!event.has_rate_use()) continue;
    const v1::QueueDefinition* const queue =
        catalog.find_queue(QueueId(event.rate_use().queue_id()));
    if (queue == nullptr) continue;
    v1::ConsumerCommand command;
    *command.mutable_rate_use() = event.rate_use();
    std::set<const Node*> informed{&sender};
    for (const v1::Partition& partition : queue->partitions()) {
      Node* const node = routes.of(ShardId(static_cast<std::uint16_t>(partition.shard()))).node;
      if (node != nullptr && node->up && informed.insert(node).second)
        node->outbox.consumer_command(command, {});
    }
  }
}

}  // namespace segue::router
