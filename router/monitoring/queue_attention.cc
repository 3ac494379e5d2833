#include "router/monitoring/queue_attention.h"

#include <algorithm>
#include <chrono>

#include "router/base/errors.h"
#include "router/catalog/access.h"
#include "router/catalog/stopped_queues.h"
#include "router/monitoring/diagnosis.h"

namespace segue::router {

namespace {

/// The queues and partitions that one step asks about.
constexpr std::size_t kAttentionStep = 250;
/// These limit the memory of a result, and the time for selecting one user's part of it.
constexpr std::size_t kMaxFindings = 10'000;
constexpr std::uint64_t kMaxFindingsWork = 300'000;  // about 3 ms
constexpr std::uint32_t kMaxListedFindings = 1000;
constexpr int kAnswersAtOnce = 4;

}  // namespace

void QueueAttention::list(const RequestContext& context, const v1::ListAttention& request) {
  if (scan_.phase == Phase::kDone) return answer(context, request);
  waiting_.emplace_back(context, request);
  if (scan_.phase == Phase::kScanning) return;
  scan_.phase = Phase::kScanning;
  scan_.started = time_.now;
  scan_.partial = !lookup_.catalog().complete();
  ask_nodes();
}

void QueueAttention::on_tick() {
  // No reply continues a scan whose last step had only unavailable queues.
  if (scan_.phase == Phase::kScanning && scan_.awaited == 0) return ask_nodes();
  if (scan_.phase != Phase::kDone) return;
  answer_waiting();
  if (waiting_.empty() && time_.now >= scan_.expires) scan_ = Scan();
}

bool QueueAttention::is_available(const v1::QueueDefinition& queue) const {
  const auto is_served = [this](const auto& part) {
    return leaders_.is_available(ShardId(static_cast<std::uint16_t>(part.shard())));
  };
  return is_served(queue) && std::ranges::all_of(queue.partitions(), is_served);
}

void QueueAttention::ask_nodes() {
  const auto queues = lookup_.catalog().state().queues_after(scan_.last, kAttentionStep);
  if (queues.empty()) {
    scan_.phase = Phase::kDone;
    // Keep the result for one millisecond per queue. Scans then take the same share of CPU time,
    // however many queues the cluster has.
    scan_.expires =
        time_.now + std::chrono::milliseconds(std::max<std::size_t>(scan_.queues, 1000));
    return answer_waiting();
  }
  scan_.awaited = 1;  // keeps a synchronous failure from ending the step inside this loop
  const std::size_t end = scan_.queues + kAttentionStep;
  for (const v1::QueueDefinition* queue : queues) {
    if (scan_.queues >= end) break;
    scan_.queues += 1 + static_cast<std::size_t>(queue->partitions_size());
    scan_.last = {queue->vhost(), queue->name()};
    // A request would wait for the shard's failover, and delay the entire result.
    if (!is_available(*queue)) {
      record(lookup_.describe(*queue), {});
      continue;
    }
    const QueueId id(queue->id());
    v1::QueueRequest query;
    query.mutable_status()->set_skip_idle(queue->partitions().empty() &&
                                          stopping_node(leaders_.nodes(), id).empty());
    ++scan_.awaited;
    nodes_.send(*queue, std::move(query), lookup_.catalog().required_index_for(id), {},
                [this, id](v1::QueueReply& reply, const SharedBytes&) {
                  on_status(id, reply);
                  if (--scan_.awaited == 0) ask_routers();
                });
  }
  --scan_.awaited;
}

void QueueAttention::on_status(QueueId id, v1::QueueReply& reply) {
  const bool is_idle = !reply.has_error() && !reply.has_queue();
  const v1::QueueDefinition* const queue = lookup_.catalog().state().find_queue(id);
  if (is_idle || queue == nullptr || is_not_found(reply.error())) return;
  v1::QueueDescription description = lookup_.describe(*queue);
  if (!reply.has_error()) QueueLookup::add_counts(*reply.mutable_queue(), description);
  if (description.consumers() == 0 && description.unacked() == 0) return record(description, {});
  scan_.described.push_back(std::move(description));
}

void QueueAttention::ask_routers() {
  if (scan_.described.empty()) return ask_nodes();
  v1::RouterQuery query;
  for (const v1::QueueDescription& queue : scan_.described) query.add_holders_of(queue.id());
  scan_.awaited = 1;
  peers_.gather(std::move(query), [this](RouterPeers::Replies& replies, const v1::Reply& result) {
    if (!result.missing_routers().empty()) scan_.partial = true;
    diagnose_step(replies);
    ask_nodes();
  });
}

void QueueAttention::diagnose_step(const RouterPeers::Replies& replies) {
  int position = 0;
  for (const v1::QueueDescription& queue : std::exchange(scan_.described, {})) {
    v1::ConsumerDescription holder;
    for (const auto& [router, reply] : replies) {
      const auto& holders = reply.list_consumers_ok().consumers();
      if (position < holders.size()) add_holder(holders[position], holder);
    }
    record(queue, holder);
    ++position;
  }
}

void QueueAttention::record(const v1::QueueDescription& queue,
                            const v1::ConsumerDescription& holder) {
  v1::Diagnosis diagnosis = diagnose(queue, holder);
  const std::optional<int> rank = attention_rank(queue, diagnosis.cause());
  if (!rank) return;
  const auto backlog = static_cast<std::int64_t>(queue.ready() + queue.unacked());
  v1::AttentionQueue& finding = scan_.findings[{*rank, -backlog, QueueId(queue.id())}];
  finding.set_vhost(queue.vhost());
  finding.set_name(queue.name());
  finding.set_ready(queue.ready());
  finding.set_unacked(queue.unacked());
  *finding.mutable_diagnosis() = std::move(diagnosis);
  if (scan_.findings.size() <= kMaxFindings) return;
  scan_.findings.erase(std::prev(scan_.findings.end()));
  scan_.partial = true;
}

void QueueAttention::answer_waiting() {
  for (int i = 0; i < kAnswersAtOnce && !waiting_.empty(); ++i) {
    const auto [context, request] = std::move(waiting_.front());
    waiting_.pop_front();
    answer(context, request);
  }
}

void QueueAttention::answer(const RequestContext& context, const v1::ListAttention& request) const {
  const Session* const session = sessions_.find(context.session());
  if (session == nullptr) return;
  const CatalogState& catalog = lookup_.catalog().state();
  v1::Reply reply;
  v1::ListAttentionOk& result = *reply.mutable_list_attention_ok();
  result.set_partial(scan_.partial);
  result.set_age_ms(
      static_cast<std::uint64_t>((time_.now - scan_.started) / std::chrono::milliseconds(1)));
  const std::uint64_t work_limit = budget_.spent() + kMaxFindingsWork;
  for (const auto& [order, finding] : scan_.findings) {
    if (budget_.spent() > work_limit) {
      result.set_partial(true);
      break;
    }
    const Visibility visible(catalog, session->principal(), finding.vhost(), &budget_);
    if (catalog.find_queue(std::get<QueueId>(order)) == nullptr ||
        !visible.vhost(finding.vhost()) || !visible.queue(finding.name()))
      continue;
    if (finding.diagnosis().cause() == v1::Diagnosis::CAUSE_UNAVAILABLE) {
      result.set_unavailable(result.unavailable() + 1);
      continue;
    }
    result.set_total(result.total() + 1);
    if (result.total() <= std::min(request.limit(), kMaxListedFindings))
      *result.add_queues() = finding;
  }
  context.reply(std::move(reply));
}

}  // namespace segue::router
