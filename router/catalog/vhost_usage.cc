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

/// Returns how many of `vhosts` have a byte count in the node's reply.
std::size_t reported_count(const std::vector<std::string>& vhosts,
                           const v1::VhostBytesOk& reported) {
  return std::min(vhosts.size(), static_cast<std::size_t>(reported.bytes_size()));
}

}  // namespace

void VhostUsage::on_tick() {
  if (time_.now < next_poll_) return;
  next_poll_ = time_.now + kUsagePollInterval;
  const CatalogState& state = catalog_.state();
  const auto has_no_limit = [&](const auto& known) {
    const v1::VhostDefinition* definition = state.find_vhost(known.first);
    return definition == nullptr || !definition->has_max_bytes();
  };
  std::erase_if(usages_, has_no_limit);
  std::erase_if(refusals_, has_no_limit);
  auto limited = std::make_shared<std::vector<std::string>>();
  for (const v1::VhostDefinition* vhost : state.list_vhosts("", state.vhost_count())) {
    if (vhost->has_max_bytes()) limited->push_back(vhost->name());
  }
  if (limited->empty()) return;
  const v1::QueueRequest query = make_usage_query(*limited);
  for (const auto& [id, node] : nodes_.all()) {
    if (!node->up) continue;
    requests_.send(node.get(), id, query, {}, {},
                   [this, limited, id = id](v1::QueueReply& reply, const SharedBytes&) {
                     const v1::VhostBytesOk& reported = reply.vhost_bytes();
                     for (std::size_t i = 0; i < reported_count(*limited, reported); ++i) {
                       record((*limited)[i], id, reported.bytes(static_cast<int>(i)));
                     }
                   });
  }
}

void VhostUsage::forget_node(const std::string& node) {
  for (const auto& [vhost, usage] : usages_) record(vhost, node, 0);
}

void VhostUsage::record(const std::string& vhost, const std::string& node, std::uint64_t bytes) {
  Usage& usage = usages_[vhost];
  usage.sum += bytes - std::exchange(usage.by_node[node], bytes);
  evaluate(vhost, usage.sum);
}

void VhostUsage::evaluate(const std::string& vhost, std::uint64_t bytes) {
  const v1::VhostDefinition* definition = catalog_.state().find_vhost(vhost);
  if (definition == nullptr || !definition->has_max_bytes()) return;
  if (bytes < definition->max_bytes()) {
    refusals_.erase(vhost);
    return;
  }
  auto refusal = std::make_shared<Route>();
  refusal->status = Status(Code::kResourceError,
                           fmt::format("virtual host {} is full: its queues have {} bytes, and its "
                                       "max_bytes is {}; consume messages or raise the limit",
                                       in_quotes(vhost), bytes, definition->max_bytes()));
  refusals_[vhost] = std::move(refusal);
}

void VhostUsage::measure(const std::vector<std::string>& vhosts,
                         std::function<void(const std::vector<std::uint64_t>& bytes)> callback) {
  if (vhosts.empty()) return callback({});
  struct Sums {
    std::vector<std::string> vhosts;
    std::size_t pending = 1;
    std::vector<std::uint64_t> bytes;
    std::function<void(const std::vector<std::uint64_t>&)> callback;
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
                       sums->bytes[i] += reported.bytes(static_cast<int>(i));
                     }
                     finish_one();
                   });
  }
  finish_one();
}

}  // namespace segue::router
