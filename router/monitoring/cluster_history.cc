#include "router/monitoring/cluster_history.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <utility>
#include <vector>

#include "common/base/tenant_share.h"
#include "common/base/utf8.h"
#include "common/catalog/partitions.h"
#include "common/catalog/user_tags.h"
#include "common/monitoring/history_values.h"
#include "common/rules/catalog_checks.h"
#include "router/catalog/access.h"

namespace segue::router {

namespace {

/// The time between two samples of the history. A node's rates cover only the last 5 seconds, so a
/// longer interval would miss the traffic in between.
constexpr std::int64_t kSampleIntervalMs = 5000;
constexpr std::uint32_t kMaxHistorySeconds = 24 * 3600;
constexpr std::size_t kMaxHistoryReads = 32;
constexpr int kMaxUnsentEvents = 200;
constexpr std::size_t kMaxEventTextBytes = 300;
/// Two routers can each log the same event of the cluster within this time.
constexpr std::int64_t kSameEventMs = 2000;

void add_sample(const v1::HistorySample& sample, v1::HistorySample& sum) {
  sum.mutable_values()->Resize(sample.values_size(), 0);
  for (int i = 0; i < sample.values_size(); ++i)
    sum.set_values(i, sum.values(i) + sample.values(i));
}

/// Returns the samples of the cluster and of its running nodes.
v1::HistoryRecord member_samples(const v1::ClusterStatusOk& status) {
  v1::HistoryRecord record;
  v1::HistorySample cluster;
  for (const v1::NodeDescription& node : status.nodes()) {
    if (!node.connected()) continue;
    v1::HistorySample sample =
        history_sample(node.ready(), node.unacked(), node.consumers(), node.traffic());
    sample.add_values(static_cast<float>(node.memory_bytes()));
    sample.add_values(static_cast<float>(node.disk_free_bytes()));
    (*record.add_samples() = sample).mutable_subject()->set_node(node.id());
    // The cluster counts a message once, however many queues it reaches.
    sample.set_values(v1::HISTORY_PUBLISH_RATE,
                      static_cast<float>(node.client_publishes().publish_rate()));
    add_sample(sample, cluster);
  }
  *record.add_samples() = std::move(cluster);
  return record;
}

}  // namespace

ClusterHistory::ClusterHistory(std::string router_id, const CatalogView& catalog, NodeTable& nodes,
                               NodeRequests& requests, SessionTable& sessions, const LoopTime& time,
                               Report report)
    : router_id_(std::move(router_id)),
      catalog_(catalog),
      nodes_(nodes),
      requests_(requests),
      sessions_(sessions),
      time_(time),
      report_(std::move(report)) {
  v1::ClusterEvent started;
  started.set_kind(v1::ClusterEvent::KIND_START);
  started.set_text(fmt::format("router {} started", router_id_));
  add(std::move(started));
}

void ClusterHistory::add(v1::ClusterEvent event) {
  // A flood of one class of events leaves room for the more important classes.
  const int quarters = event.kind() != v1::ClusterEvent::KIND_CHANGE ? 4
                       : event.by_administrator()                    ? 3
                                                                     : 2;
  if (unsent_.events_size() >= kMaxUnsentEvents * quarters / 4) return;
  event.set_time_ms(time_.wall_ms);
  event.set_text(printable(event.text().substr(0, kMaxEventTextBytes)));
  *unsent_.add_events() = std::move(event);
}

bool ClusterHistory::is_recorder() const {
  return std::ranges::none_of(nodes_.all(), [this](const auto& entry) {
    return entry.second->up &&
           std::ranges::any_of(entry.second->state.routers(),
                               [this](const std::string& id) { return id < router_id_; });
  });
}

void ClusterHistory::on_tick() {
  if (time_.now >= next_look_ && catalog_.ready()) {
    next_look_ = time_.now + std::chrono::seconds(1);
    const v1::ClusterStatusOk status = report_();
    const bool records = is_recorder();
    for (v1::ClusterEvent& event : events_.observe(status, records)) add(std::move(event));
    const std::int64_t slot = time_.wall_ms / kSampleIntervalMs;
    if (records && std::exchange(sampled_slot_, slot) != slot) sample(status);
  }
  if (!unsent_.events().empty() && store(unsent_)) unsent_.Clear();
}

void ClusterHistory::sample(const v1::ClusterStatusOk& status) {
  v1::HistoryRecord record = member_samples(status);
  record.set_time_ms(time_.wall_ms);
  v1::QueueRequest query;
  query.set_sample_queues(kMaxHistoryQueues);
  requests_.send_to_all(nodes_, query, [this, record](NodeRequests::Replies& replies) mutable {
    add_queues(replies, record);
    store(record);
  });
}

void ClusterHistory::add_queues(NodeRequests::Replies& replies, v1::HistoryRecord& record) const {
  std::map<std::uint64_t, v1::HistorySample> by_queue;
  for (const auto& [node, reply] : replies) {
    for (const v1::HistorySample& part : reply.samples()) {
      const v1::QueueDefinition* const queue =
          catalog_.state().find_queue(QueueId(part.queue_id()));
      if (queue == nullptr || part.values_size() <= v1::HISTORY_DISCARD_RATE) continue;
      v1::HistorySample& sum = by_queue[public_id(*queue)];
      sum.mutable_subject()->set_vhost(queue->vhost());
      sum.mutable_subject()->set_queue(queue->name());
      // Each partition counts all consumers of its queue.
      const float consumers = std::max(sum.values().empty() ? 0 : sum.values(v1::HISTORY_CONSUMERS),
                                       part.values(v1::HISTORY_CONSUMERS));
      add_sample(part, sum);
      sum.set_values(v1::HISTORY_CONSUMERS, consumers);
    }
  }
  std::vector<std::pair<double, std::uint64_t>> ranked;
  ranked.reserve(by_queue.size());
  for (const auto& [id, sum] : by_queue) ranked.emplace_back(-queue_activity(sum), id);
  std::ranges::sort(ranked);
  ranked.resize(std::min<std::size_t>(ranked.size(), kMaxHistoryQueues));
  for (const auto& [activity, id] : ranked) *record.add_samples() = std::move(by_queue[id]);
}

bool ClusterHistory::store(const v1::HistoryRecord& record) {
  bool stored = false;
  for (const auto& [id, node] : nodes_.all()) {
    if (!node->up) continue;
    v1::QueueRequest request;  // its id of 0 makes the router ignore the reply
    *request.mutable_record_history() = record;
    node->outbox.queue_request(std::move(request), {});
    stored = true;
  }
  return stored;
}

void ClusterHistory::read(const RequestContext& context, const v1::ReadHistory& request) {
  v1::QueueRequest query;
  v1::ReadHistory& wanted = *query.mutable_read_history();
  wanted.set_only_events(request.only_events());
  wanted.set_seconds(request.seconds());
  if (request.seconds() == 0 || request.seconds() > kMaxHistorySeconds)
    return context.fail(Code::kPreconditionFailed, "",
                        "the period must be between 1 second and 24 hours");
  if (const std::string& queue = request.subject().queue(); !queue.empty()) {
    const v1::QueueDefinition* const found = catalog_.state().find_queue(context.vhost(), queue);
    if (found == nullptr) return context.fail(no_such_object("queue", queue), queue);
    wanted.add_shards(found->shard());
    for (const v1::Partition& partition : found->partitions()) wanted.add_shards(partition.shard());
    wanted.mutable_subject()->set_queue(queue);
    wanted.mutable_subject()->set_vhost(context.vhost());
  } else if (const std::string& node = request.subject().node(); !node.empty()) {
    if (nodes_.find(node) == nullptr) return context.fail(no_such_object("node", node), node);
    wanted.mutable_subject()->set_node(node);
  }
  const Principal& user = sessions_.find(context.session())->principal();
  const Reader reader{user.key(), context.vhost()};
  const auto own = std::ranges::count_if(readers_, [&](const Reader& other) {
    return other.user_key == reader.user_key ||
           (!other.vhost.empty() && other.vhost == reader.vhost);
  });
  const bool is_administrator = Rights(catalog_.state().users(), user).has_role(kAdministratorTag);
  // A reply can be a thousand times larger than its request, so few may be on their way.
  if (readers_.size() == kMaxHistoryReads ||
      !(is_administrator || has_tenant_share(own, readers_.size(), kMaxHistoryReads)))
    return context.fail(Code::kResourceError, "",
                        "too many requests for the history are running; retry in a moment");
  const auto slot = readers_.insert(readers_.end(), reader);
  requests_.send_to_all(nodes_, query, [this, context, slot](NodeRequests::Replies& replies) {
    readers_.erase(slot);
    const Session* const session = sessions_.find(context.session());
    if (session == nullptr) return;
    if (std::ranges::none_of(replies, [](const auto& reply) { return reply.second.has_history(); }))
      return context.fail(Code::kShardUnavailable, "",
                          "the nodes keep the history, and none of them has answered");
    v1::Reply reply;
    *reply.mutable_history_ok() = merge(replies, session->principal());
    context.reply(std::move(reply));
  });
}

v1::HistoryOk ClusterHistory::merge(NodeRequests::Replies& replies,
                                    const Principal& principal) const {
  v1::HistoryOk merged;
  std::map<std::int64_t, const v1::HistoryPoint*> points;
  std::vector<const v1::ClusterEvent*> events;
  const Rights user(catalog_.state().users(), principal);
  const auto may_see = [&](const v1::ClusterEvent& event) {
    return event.kind() != v1::ClusterEvent::KIND_CHANGE || user.has_role(kAdministratorTag) ||
           (!event.vhost().empty() && user.has_role(kManagementTag) &&
            Visibility(catalog_.state(), principal, event.vhost()).vhost(event.vhost()));
  };
  for (const auto& [node, reply] : replies) {
    merged.set_step_ms(std::max(merged.step_ms(), reply.history().step_ms()));
    for (const v1::HistoryPoint& point : reply.history().points()) {
      const v1::HistoryPoint*& best = points[point.time_ms()];
      if (best == nullptr || best->samples() < point.samples()) best = &point;
    }
    for (const v1::ClusterEvent& event : reply.history().events()) {
      if (may_see(event)) events.push_back(&event);
    }
  }
  for (const auto& [time_ms, point] : points) *merged.add_points() = *point;
  std::ranges::stable_sort(events, {}, &v1::ClusterEvent::time_ms);
  std::map<std::array<std::string_view, 4>, std::int64_t> last_times;
  for (const v1::ClusterEvent* event : events) {
    const bool is_derived = event->kind() != v1::ClusterEvent::KIND_CHANGE &&
                            event->kind() != v1::ClusterEvent::KIND_START;
    std::int64_t& last_ms =
        last_times[{event->text(), event->vhost(), event->user(), event->token_subject()}];
    if (event->time_ms() - last_ms <= (is_derived ? kSameEventMs : 0)) continue;
    last_ms = event->time_ms();
    *merged.add_events() = *event;
  }
  return merged;
}

}  // namespace segue::router
