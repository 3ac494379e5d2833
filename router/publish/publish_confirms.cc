#include "router/publish/publish_confirms.h"

#include <algorithm>
#include <map>
#include <optional>

#include "common/names/fence_key.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"

namespace segue::router {

namespace {

/// Removes the names of the queues that the publisher may not see from a rejection.
void hide_queue_names(const Visibility& visible, v1::Rejected& rejected) {
  auto& queues = *rejected.mutable_queues();
  if (queues.empty()) return;
  const auto hidden = [&](const std::string& name) { return !visible.queue(name); };
  queues.erase(std::remove_if(queues.begin(), queues.end(), hidden), queues.end());
  v1::Error& error = *rejected.mutable_error();
  if (error.entity().empty() || !hidden(error.entity())) return;
  error.clear_entity();
  error.clear_cause();
  error.set_text("a queue that this user cannot list refused the message; ask an administrator");
}

// Adds a queue to those that refused a message. Returns false if the list is long enough.
bool add_queue_name(std::vector<std::string>& queues, const std::string& name) {
  constexpr std::size_t kMaxListBytes = 512;
  std::size_t bytes = 0;
  for (const std::string& queue : queues) bytes += sizeof(std::string) + queue.size();
  if (bytes >= kMaxListBytes) return false;
  queues.push_back(name);
  return true;
}

std::uint64_t count_of(const v1::Range& range) {
  return range.last() - range.first() + 1;
}

}  // namespace

/// Records which messages of one published batch were rejected, with the error and the queues.
class PublishConfirms::Refusals {
 public:
  struct Refusal {
    const v1::Error* error = nullptr;
    std::vector<std::string> queues;
  };

  /// Marks every message as refused with `error`.
  Refusals(const CatalogView& catalog, const PendingPublish& publish, const v1::Error& error)
      : all_{&error, {}} {
    for (const v1::QueueTarget& target : publish.wire.targets()) {
      const std::string name = catalog.queue_name(QueueId(target.queue_id()));
      if (target.messages().empty()) add_queue_name(all_.queues, name);
      for (const std::uint32_t message : target.messages()) {
        add_queue_name(some_[message].queues, name);
      }
    }
  }
  /// Marks the messages listed in confirm.refusals() as refused.
  Refusals(const CatalogView& catalog, const v1::ShardConfirm& confirm) {
    for (const v1::QueueRefusal& refusal : confirm.refusals()) {
      const std::string name = catalog.queue_name(QueueId(refusal.queue_id()));
      for (const std::uint32_t message : refusal.messages()) {
        Refusal& refused = some_[message];
        if (refused.error == nullptr) refused.error = &refusal.error();
        add_queue_name(refused.queues, name);
      }
    }
  }

  bool empty() const { return all_.error == nullptr && some_.empty(); }
  /// Returns the error and queue names for a refused message, or nullopt if the message was
  /// accepted. `message` is its index in the batch.
  std::optional<Refusal> of(std::uint32_t message) const {
    const auto found = some_.find(message);
    if (all_.error == nullptr) {
      return found == some_.end() ? std::nullopt : std::optional<Refusal>(found->second);
    }
    Refusal refusal = all_;
    if (found == some_.end()) return refusal;
    for (const std::string& queue : found->second.queues) add_queue_name(refusal.queues, queue);
    return refusal;
  }

 private:
  Refusal all_;  // applies to every message if it has an error
  std::map<std::uint32_t, Refusal> some_;
};

void PublishConfirms::on_stored(PendingPublish& publish, const v1::ShardConfirm& confirm) {
  // Without a durability, no node has answered, and the publish is only held or dropped.
  if (confirm.durability() != v1::DURABILITY_UNSPECIFIED)
    confirm_times_.observe(context_.time.now - publish.received_at, publish.count);
  PublishLedger& ledger = *publish.ledger;
  if (ledger.closed() || publish.hold != nullptr) {
    if (publish.is_abandoned()) return;
    for (const v1::QueueRefusal& refusal : confirm.refusals())
      count_orphaned(static_cast<std::uint64_t>(refusal.messages_size()));
    return;
  }
  const Refusals refusals(context_.catalog, confirm);
  if (publish.split != nullptr) {
    complete_split(publish, refusals, confirm.durability());
  } else if (publish.wire.seqs().empty() && refusals.empty()) {
    const std::uint64_t first = publish.wire.first_seq();
    ledger.confirm(first, first + publish.count - 1, publish.cost, confirm.durability());
  } else {
    complete_each(publish, refusals, confirm.durability());
  }
  schedule_flush(publish.ledger);
}

void PublishConfirms::complete_each(const PendingPublish& publish, const Refusals& refusals,
                                    v1::Durability durability) {
  PublishLedger& ledger = *publish.ledger;
  std::uint64_t cost = publish.cost;
  for (std::uint32_t i = 0; i < publish.count; ++i) {
    const std::uint64_t seq = publish.seq(i);
    if (const auto refusal = refusals.of(i)) {
      ledger.reject(seq, seq, cost, *refusal->error, refusal->queues);
    } else {
      ledger.confirm(seq, seq, cost, durability);
    }
    cost = 0;
  }
}

void PublishConfirms::on_refused(const PendingPublish& publish, const v1::Error& error) {
  PublishLedger& ledger = *publish.ledger;
  if (publish.is_abandoned()) return;
  if (ledger.closed() || publish.hold != nullptr) return count_orphaned(publish.count);
  if (error.code() == static_cast<std::uint32_t>(Code::kStaleEpoch)) {
    if (Session* session = context_.sessions.find(ledger.options().session)) {
      const bool is_explained = is_fenced(ledger.options().producer_id);
      const char* const context = "a newer session of the same producer id has published: ";
      session->close(Code::kStaleEpoch, (is_explained ? "" : context) + error.text());
    }
    return;
  }
  const Refusals refusals(context_.catalog, publish, error);
  if (publish.split != nullptr) {
    complete_split(publish, refusals, v1::DURABILITY_UNSPECIFIED);
  } else {
    complete_each(publish, refusals, v1::DURABILITY_UNSPECIFIED);
  }
  schedule_flush(publish.ledger);
}

void PublishConfirms::complete_split(const PendingPublish& publish, const Refusals& refusals,
                                     v1::Durability durability) {
  SplitBatch& split = *publish.split;
  for (std::uint32_t i = 0; i < publish.count; ++i) {
    const std::uint32_t position = publish.position(i);
    if (auto refused_here = refusals.of(i)) {
      SplitBatch::Refusal& refusal = split.refused[position];
      if (refusal.queues.empty()) refusal.error = *refused_here->error;
      for (const std::string& queue : refused_here->queues) add_queue_name(refusal.queues, queue);
    }
    split.durability = std::max(split.durability, durability);
    if (--split.pending_shards[position] > 0) continue;
    const std::uint64_t seq = split.first_seq + position;
    const auto refused = split.refused.find(position);
    if (refused == split.refused.end()) {
      publish.ledger->confirm(seq, seq, split.costs[position], split.durability);
    } else {
      publish.ledger->reject(seq, seq, split.costs[position], refused->second.error,
                             refused->second.queues);
      split.refused.erase(refused);
    }
  }
}

void PublishConfirms::schedule_flush(const std::shared_ptr<PublishLedger>& ledger) {
  if (ledger->schedule_flush()) ledgers_to_flush_.push_back(ledger);
}

void PublishConfirms::audit_rejection(const Session& session, const v1::Error& error) const {
  // Also audit PRECONDITION_FAILED, because a forged user_id is rejected with that code.
  const Code code = code_from_number(error.code());
  if (is_refusal(code) || code == Code::kPreconditionFailed)
    context_.audit.on_refused(session, "publish", error.entity(), Status(code, error.text()));
}

void PublishConfirms::flush(Session& session) {
  PublishLedger& ledger = *session.ledger();
  if (!ledger.has_results()) return;
  v1::RouterFrame frame;
  ledger.take_results(*frame.mutable_confirm());
  for (const v1::Range& seqs : frame.confirm().confirmed()) counts_.confirmed += count_of(seqs);
  for (const v1::Range& seqs : frame.confirm().unroutable()) counts_.unroutable += count_of(seqs);
  for (v1::Rejected& rejected : *frame.mutable_confirm()->mutable_rejected()) {
    counts_.rejected += count_of(rejected.seqs());
    audit_rejection(session, rejected.error());
    hide_queue_names({context_.catalog.state(), session.principal(), session.identity().vhost},
                     rejected);
  }
  if (session.ended()) {
    session.send_before_close(frame);
  } else {
    session.send(frame);
  }
}

void PublishConfirms::end_iteration() {
  send_notices();
  for (const std::shared_ptr<PublishLedger>& ledger : ledgers_to_flush_) {
    ledger->on_flush();
    if (ledger->closed()) continue;
    if (Session* session = context_.sessions.find(ledger->options().session)) flush(*session);
  }
  ledgers_to_flush_.clear();
}

void PublishConfirms::send_notices() {
  for (std::size_t i = 0; i < notices_.size();) {
    const Notice& first = notices_[i];
    v1::RouterFrame frame;
    auto* shards = first.waiting ? frame.mutable_blocked()->mutable_shards()
                                 : frame.mutable_unblocked()->mutable_shards();
    if (first.waiting) {
      frame.mutable_blocked()->set_reason(first.reason);
      frame.mutable_blocked()->set_timeout_ms(
          static_cast<std::uint32_t>(context_.timeout / std::chrono::milliseconds(1)));
    }
    for (; i < notices_.size(); ++i) {
      const Notice& next = notices_[i];
      if (next.session != first.session || next.waiting != first.waiting ||
          next.reason != first.reason) {
        break;
      }
      shards->Add(next.shard.value);
    }
    if (Session* session = context_.sessions.find(first.session)) session->send(frame);
  }
  notices_.clear();
}

}  // namespace segue::router
