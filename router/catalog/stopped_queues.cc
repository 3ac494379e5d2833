#include "router/catalog/stopped_queues.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "common/proto_helpers/throttle.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_kind.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"

namespace segue::router {

void StoppedQueues::update() {
  std::map<QueueId, Limit> earlier = std::exchange(limits_, {});
  for (const auto& [id, node] : nodes_.all()) {
    if (!node->up) continue;
    // A new message takes space twice, in the log and in a segment, and the report may lag by one
    // window. Each allowance also assumes that the node's other backlogs do not grow.
    const auto parts = 4 * static_cast<std::uint64_t>(node->state.backlogs_size());
    for (const v1::Backlog& backlog : node->state.backlogs()) {
      Limit& limit = limits_[QueueId(backlog.queue_id())];
      const std::uint64_t window = (backlog.allowance_bytes() + parts - 1) / parts;
      if (window > limit.window_bytes) continue;
      limit.node = id;
      limit.window_bytes = window;
    }
  }
  for (auto& [queue, limit] : limits_) {
    const auto known = earlier.find(queue);
    limit.unanswered_bytes = known != earlier.end() ? std::move(known->second.unanswered_bytes)
                                                    : std::make_shared<std::uint64_t>();
  }
}

bool StoppedQueues::is_stopped(QueueId queue) const {
  const auto found = limits_.find(queue);
  return found != limits_.end() && *found->second.unanswered_bytes >= found->second.window_bytes &&
         catalog_.state().find_queue(queue) != nullptr;
}

bool StoppedQueues::has_allowance(QueueId queue) const {
  const auto found = limits_.find(queue);
  return found == limits_.end() || found->second.window_bytes > 0;
}

bool StoppedQueues::stops(const Session* session, QueueId queue) const {
  return is_stopped(queue) && (session == nullptr || !is_consumer_(*session, queue));
}

bool StoppedQueues::stops(const Session* session, QueueId queue, bool is_best_effort) const {
  return stops(session, queue) &&
         !(is_best_effort && traits_of(*catalog_.state().find_queue(queue)).drops_best_effort);
}

std::optional<QueueId> StoppedQueues::find(const Session& session, const Route& route) const {
  for (const Route::Target& target : route.targets) {
    if (stops(&session, target.queue, target.is_best_effort)) return target.queue;
  }
  return std::nullopt;
}

std::optional<QueueId> StoppedQueues::find(const Session* session,
                                           const v1::ShardPublish& wire) const {
  for (const v1::QueueTarget& target : wire.targets()) {
    const QueueId queue(target.queue_id());
    if (stops(session, queue, /*is_best_effort=*/true)) return queue;
  }
  return std::nullopt;
}

v1::Throttle StoppedQueues::throttle(const Session& session, QueueId queue) const {
  const auto limit = limits_.find(queue);
  v1::Throttle cause =
      make_throttle(v1::THROTTLE_BACKLOG, limit != limits_.end() ? limit->second.node : "");
  const v1::QueueDefinition* const definition = catalog_.state().find_queue(queue);
  if (definition != nullptr &&
      Visibility(catalog_.state(), session.principal(), definition->vhost())
          .queue(definition->name())) {
    cause.set_queue(definition->name());
  }
  return cause;
}

Status StoppedQueues::refusal(const Session& session, QueueId queue) const {
  const v1::Throttle cause = throttle(session, queue);
  std::string subject = "a queue that this user cannot list";
  std::string_view remedy = "ask an administrator";
  if (!cause.queue().empty()) {
    subject = "queue " + in_quotes(cause.queue());
    remedy = is_stream(*catalog_.state().find_queue(queue))
                 ? "lower the stream's retention, or enlarge the volume"
                 : "consume or purge its messages, or enlarge the volume";
  }
  const Status stopped(Code::kShardBlocked,
                       fmt::format("{} is stopped, because its backlog has nearly filled the disk "
                                   "of node {}; {}",
                                   subject, cause.node(), remedy));
  return with_cause(stopped, Cause::QUEUE_STOPPED, {std::to_string(queue.value)});
}

std::shared_ptr<const void> StoppedQueues::reserve(const v1::ShardPublish& wire,
                                                   std::uint32_t count) {
  std::vector<std::pair<std::shared_ptr<std::uint64_t>, std::uint64_t>> shares;
  for (const v1::QueueTarget& target : wire.targets()) {
    const auto limit = limits_.find(QueueId(target.queue_id()));
    if (limit == limits_.end()) continue;
    std::uint64_t bytes = wire.body_bytes() + wire.batch().size();
    if (!target.messages().empty())
      bytes = bytes * static_cast<std::uint64_t>(target.messages_size()) / count;
    *limit->second.unanswered_bytes += bytes;
    shares.emplace_back(limit->second.unanswered_bytes, bytes);
  }
  if (shares.empty()) return nullptr;
  const void* const any = shares.front().first.get();
  return {any, [shares = std::move(shares)](const void*) {
            for (const auto& [unanswered, bytes] : shares) *unanswered -= bytes;
          }};
}

std::string stopping_node(NodeTable& nodes, QueueId queue) {
  const auto is_stop = [queue](const v1::Backlog& backlog) {
    return backlog.queue_id() == queue.value && backlog.allowance_bytes() == 0;
  };
  for (const auto& [id, node] : nodes.all()) {
    if (node->up && std::ranges::any_of(node->state.backlogs(), is_stop)) return id;
  }
  return {};
}

}  // namespace segue::router
