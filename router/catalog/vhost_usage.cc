#include "router/catalog/vhost_usage.h"

#include <algorithm>
#include <utility>

#include "router/base/errors.h"

namespace segue::router {

namespace {

constexpr Duration kBetweenLooks = std::chrono::seconds(1);

v1::QueueRequest question_of(const std::vector<std::string>& vhosts) {
  v1::QueueRequest question;
  for (const std::string& vhost : vhosts) question.mutable_vhost_bytes()->add_vhosts(vhost);
  return question;
}

/// How many of them have an answer.
std::size_t answered(const std::vector<std::string>& vhosts, const v1::VhostBytesOk& answer) {
  return std::min(vhosts.size(), static_cast<std::size_t>(answer.bytes_size()));
}

}  // namespace

void VhostUsage::on_tick() {
  if (turn_.now < next_look_) return;
  next_look_ = turn_.now + kBetweenLooks;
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
  const v1::QueueRequest question = question_of(*limited);
  for (const auto& [id, node] : nodes_.all()) {
    if (!node->up) continue;
    requests_.send(node.get(), id, question, {}, {},
                   [this, limited, id = id](v1::QueueReply& reply, const SharedBytes&) {
                     const v1::VhostBytesOk& answer = reply.vhost_bytes();
                     for (std::size_t i = 0; i < answered(*limited, answer); ++i) {
                       note((*limited)[i], id, answer.bytes(static_cast<int>(i)));
                     }
                   });
  }
}

void VhostUsage::note(const std::string& vhost, const std::string& node, std::uint64_t bytes) {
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
  refusal->status =
      Status(Code::kResourceError,
             "virtual host " + in_quotes(vhost) + " is full: its queues have " +
                 std::to_string(bytes) + " bytes, and its max_bytes is " +
                 std::to_string(definition->max_bytes()) + "; consume, or raise the limit");
  refusals_[vhost] = std::move(refusal);
}

void VhostUsage::measure(const std::vector<std::string>& vhosts,
                         std::function<void(const std::vector<std::uint64_t>& bytes)> then) {
  struct Sums {
    std::vector<std::string> vhosts;
    std::size_t open = 1;
    std::vector<std::uint64_t> bytes;
    std::function<void(const std::vector<std::uint64_t>&)> then;
  };
  auto sums = std::make_shared<Sums>();
  sums->vhosts = vhosts;
  sums->bytes.resize(vhosts.size());
  sums->then = std::move(then);
  const auto added = [sums] {
    if (--sums->open == 0) sums->then(sums->bytes);
  };
  const v1::QueueRequest question = question_of(vhosts);
  for (const auto& [id, node] : nodes_.all()) {
    ++sums->open;
    requests_.send(node.get(), id, question, {}, {},
                   [sums, added](v1::QueueReply& reply, const SharedBytes&) {
                     const v1::VhostBytesOk& answer = reply.vhost_bytes();
                     for (std::size_t i = 0; i < answered(sums->vhosts, answer); ++i) {
                       sums->bytes[i] += answer.bytes(static_cast<int>(i));
                     }
                     added();
                   });
  }
  added();
}

}  // namespace segue::router
