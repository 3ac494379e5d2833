#include "router/catalog/vhost_usage.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "router/base/errors.h"

namespace segue::router {

namespace {

constexpr Duration kUsagePollInterval = std::chrono::seconds(1);

v1::QueueRequest make_usage_query(const std::vector<std::string>& vhosts) {
  v1::QueueRequest query;
  for (const std::string& vhost : vhosts) query.mutable_vhost_bytes()->add_vhosts(vhost);
  return query;
}

/// Returns the bytes in a node's reply to a query for `count` virtual hosts, in the query's order.
std::vector<VhostUsage::Bytes> reported_bytes(const v1::QueueReply& reply, std::size_t count) {
  const v1::VhostBytesOk& reported = reply.vhost_bytes();
  std::vector<VhostUsage::Bytes> bytes;
  for (int i = 0; i < reported.bytes_size() && bytes.size() < count; ++i) {
    const std::uint64_t overhead =
        i < reported.overhead_bytes_size() ? reported.overhead_bytes(i) : 0;
    bytes.push_back({reported.bytes(i), reported.bytes(i) + overhead});
  }
  return bytes;
}

}  // namespace

void VhostUsage::on_tick() {
  // Answered publishes count twice until the next poll, so that poll must follow soon.
  const bool has_unmeasured = std::ranges::any_of(usages_, [](const auto& usage) {
    return usage.second.reserved->answered > usage.second.reserved->polled;
  });
  const bool is_busy = std::exchange(has_publishes_, false) || has_unmeasured;
  if (!catalog_.ready() || (!is_busy && time_.now < next_poll_)) return;
  next_poll_ = time_.now + kUsagePollInterval;
  const CatalogState& state = catalog_.state();
  std::erase_if(usages_, [&](const auto& known) {
    const v1::VhostDefinition* definition = state.find_vhost(known.first);
    return definition == nullptr || !definition->has_max_bytes();
  });
  const auto poll = std::make_shared<Poll>();
  for (const v1::VhostDefinition* vhost : state.list_vhosts("", state.vhost_count())) {
    if (!vhost->has_max_bytes()) continue;
    const std::shared_ptr<Reserved>& reserved = usages_[vhost->name()].reserved;
    poll->vhosts.push_back(vhost->name());
    poll->answered.emplace_back(reserved, reserved->answered);
    reserved->polled = reserved->answered;
  }
  if (poll->vhosts.empty()) return;
  for (const auto& [id, node] : nodes_.all()) {
    if (node->up) ask(*node, poll);
  }
  poll->count_reply();  // the initial count keeps an immediate failure from ending the poll
}

void VhostUsage::Poll::count_reply() {
  if (--awaited_replies > 0) return;
  for (const auto& [reserved, bytes] : answered)
    reserved->measured = std::max(reserved->measured, bytes);
}

void VhostUsage::ask(Node& node, const std::shared_ptr<Poll>& poll) {
  v1::QueueRequest query = make_usage_query(poll->vhosts);
  for (const std::string& vhost : poll->vhosts) {
    Usage& usage = usages_[vhost];
    const std::uint64_t elsewhere = usage.sum - usage.by_node[node.id];
    const std::uint64_t limit = catalog_.state().find_vhost(vhost)->max_bytes();
    query.mutable_vhost_bytes()->add_allowed_bytes(limit - std::min(limit, elsewhere));
  }
  ++poll->awaited_replies;
  requests_.send(node, std::move(query),
                 [this, poll, id = node.id](v1::QueueReply& reply, const SharedBytes&) {
                   const std::vector<Bytes> bytes = reported_bytes(reply, poll->vhosts.size());
                   for (std::size_t i = 0; i < bytes.size(); ++i)
                     record(poll->vhosts[i], id, bytes[i].stored);
                   poll->count_reply();
                 });
}

bool VhostUsage::is_limited(std::string_view vhost) const {
  const v1::VhostDefinition* const definition = catalog_.state().find_vhost(vhost);
  return definition != nullptr && definition->has_max_bytes();
}

Status VhostUsage::check_copies(const std::string& vhost, std::uint64_t bytes,
                                std::uint64_t accepted) const {
  const v1::VhostDefinition* const definition = catalog_.state().find_vhost(vhost);
  if (definition == nullptr || !definition->has_max_bytes()) return {};
  const std::uint64_t limit = definition->max_bytes();
  if (bytes > limit) {
    return Status(
        Code::kContentTooLarge,
        fmt::format("the copies of this message take {} bytes, but the max_bytes of "
                    "virtual host {} is {}; each queue stores a copy, so send it to fewer "
                    "queues or raise the limit",
                    bytes, in_quotes(vhost), limit));
  }
  std::uint64_t used = accepted;
  if (const auto found = usages_.find(vhost); found != usages_.end()) {
    const Usage& usage = found->second;
    used += usage.sum + usage.reserved->accepted - usage.reserved->measured;
  }
  has_publishes_ = true;
  if (used + bytes <= limit) return {};
  const Status full(Code::kResourceError,
                    fmt::format("virtual host {} is too full for this message: its copies take {} "
                                "bytes, the queues have {}, and max_bytes is {}; consume messages "
                                "or raise the limit",
                                in_quotes(vhost), bytes, used, limit));
  return with_cause(full, Cause::VHOST_FULL, {std::to_string(bytes)});
}

std::shared_ptr<const void> VhostUsage::reserve(const std::string& vhost, std::uint64_t bytes) {
  const std::shared_ptr<Reserved> reserved = usages_[vhost].reserved;
  reserved->accepted += bytes;
  return {reserved.get(), [reserved, bytes](const void*) { reserved->answered += bytes; }};
}

void VhostUsage::forget_node(const std::string& node) {
  for (const auto& [vhost, usage] : usages_) record(vhost, node, 0);
}

void VhostUsage::record(const std::string& vhost, const std::string& node, std::uint64_t bytes) {
  Usage& usage = usages_[vhost];
  usage.sum += bytes - std::exchange(usage.by_node[node], bytes);
  usage.refusal.reset();
  const v1::VhostDefinition* definition = catalog_.state().find_vhost(vhost);
  if (definition == nullptr || !definition->has_max_bytes()) return;
  if (usage.sum < definition->max_bytes()) return;
  auto refusal = std::make_shared<Route>();
  const Status full(Code::kResourceError,
                    fmt::format("virtual host {} is full: its queues have {} bytes, and its "
                                "max_bytes is {}; headers, queue files and stream positions "
                                "count too; consume messages, delete positions, or raise the "
                                "limit",
                                in_quotes(vhost), usage.sum, definition->max_bytes()));
  refusal->status = with_cause(full, Cause::VHOST_FULL);
  usage.refusal = std::move(refusal);
}

bool VhostUsage::is_overdrawn(const std::string& vhost) const {
  const v1::VhostDefinition* const definition = catalog_.state().find_vhost(vhost);
  return refusal(vhost) != nullptr && definition != nullptr &&
         usages_.at(vhost).sum / 2 > definition->max_bytes();
}

void VhostUsage::measure(const std::vector<std::string>& vhosts,
                         std::function<void(const std::vector<Bytes>& bytes)> callback) {
  if (vhosts.empty()) return callback({});
  const auto add_up = [count = vhosts.size(),
                       done = std::move(callback)](NodeRequests::Replies& replies) {
    std::vector<Bytes> sums(count);
    for (const auto& [node, reply] : replies) {
      const std::vector<Bytes> bytes = reported_bytes(reply, count);
      for (std::size_t i = 0; i < bytes.size(); ++i) {
        sums[i].bodies += bytes[i].bodies;
        sums[i].stored += bytes[i].stored;
      }
    }
    done(sums);
  };
  requests_.send_to_all(nodes_, make_usage_query(vhosts), add_up);
}

}  // namespace segue::router
