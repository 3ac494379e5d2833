#include "router/catalog/vhost_usage.h"

#include <fmt/core.h>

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

/// Returns the bytes of the virtual host at `position` in the request.
VhostUsage::Bytes reported_bytes(const v1::VhostBytesOk& reported, std::size_t position) {
  const int i = static_cast<int>(position);
  const std::uint64_t overhead =
      i < reported.overhead_bytes_size() ? reported.overhead_bytes(i) : 0;
  return {reported.bytes(i), reported.bytes(i) + overhead};
}

/// Returns how many of `vhosts` have a byte count in the node's reply.
std::size_t reported_count(const std::vector<std::string>& vhosts,
                           const v1::VhostBytesOk& reported) {
  return std::min(vhosts.size(), static_cast<std::size_t>(reported.bytes_size()));
}

}  // namespace

void VhostUsage::on_tick() {
  if (!catalog_.ready() || (!std::exchange(has_publishes_, false) && time_.now < next_poll_))
    return;
  next_poll_ = time_.now + kUsagePollInterval;
  const CatalogState& state = catalog_.state();
  std::erase_if(usages_, [&](const auto& known) {
    const v1::VhostDefinition* definition = state.find_vhost(known.first);
    return definition == nullptr || !definition->has_max_bytes();
  });
  auto limited = std::make_shared<std::vector<std::string>>();
  for (const v1::VhostDefinition* vhost : state.list_vhosts("", state.vhost_count())) {
    if (vhost->has_max_bytes()) limited->push_back(vhost->name());
  }
  if (limited->empty()) return;
  for (const auto& [id, node] : nodes_.all()) {
    if (node->up) poll(*node, limited);
  }
}

void VhostUsage::poll(Node& node, const std::shared_ptr<const std::vector<std::string>>& vhosts) {
  v1::QueueRequest query = make_usage_query(*vhosts);
  for (const std::string& vhost : *vhosts) {
    Usage& usage = usages_[vhost];
    const std::uint64_t elsewhere = usage.sum - usage.by_node[node.id];
    const std::uint64_t limit = catalog_.state().find_vhost(vhost)->max_bytes();
    query.mutable_vhost_bytes()->add_allowed_bytes(limit - std::min(limit, elsewhere));
  }
  requests_.send(&node, node.id, std::move(query), {}, {},
                 [this, vhosts, id = node.id](v1::QueueReply& reply, const SharedBytes&) {
                   const v1::VhostBytesOk& reported = reply.vhost_bytes();
                   for (std::size_t i = 0; i < reported_count(*vhosts, reported); ++i) {
                     record((*vhosts)[i], id, reported_bytes(reported, i).stored);
                   }
                 });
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
  refusal->status = Status(Code::kResourceError,
                           fmt::format("virtual host {} is full: its queues have {} bytes, and its "
                                       "max_bytes is {}; consume messages or raise the limit",
                                       in_quotes(vhost), usage.sum, definition->max_bytes()));
  usage.refusal = std::move(refusal);
}

void VhostUsage::measure(const std::vector<std::string>& vhosts,
                         std::function<void(const std::vector<Bytes>& bytes)> callback) {
  if (vhosts.empty()) return callback({});
  struct Sums {
    std::vector<std::string> vhosts;
    std::size_t pending = 1;
    std::vector<Bytes> bytes;
    std::function<void(const std::vector<Bytes>&)> callback;
  };
  auto sums = std::make_shared<Sums>();
  sums->vhosts = vhosts;
  sums->bytes.resize(vhosts.size());
  sums->callback = std::move(callback);
  const auto finish_one = [sums] {
    if (--sums->pending == 0) sums->callback(sums->bytes);
  };
  const v1::QueueRequest query = make_usage_query(vhosts);
  for (const auto& [id, node] : nodes_.all()) {
    ++sums->pending;
    requests_.send(node.get(), id, query, {}, {},
                   [sums, finish_one](v1::QueueReply& reply, const SharedBytes&) {
                     const v1::VhostBytesOk& reported = reply.vhost_bytes();
                     for (std::size_t i = 0; i < reported_count(sums->vhosts, reported); ++i) {
                       const Bytes bytes = reported_bytes(reported, i);
                       sums->bytes[i].bodies += bytes.bodies;
                       sums->bytes[i].stored += bytes.stored;
                     }
                     finish_one();
                   });
  }
  finish_one();
}

}  // namespace segue::router
