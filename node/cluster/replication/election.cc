#include "node/cluster/replication/election.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>

#include "common/catalog/replica_sets.h"

namespace segue::node {

v1::ReplicaSet next_epoch(const v1::ReplicaSet& record, const std::string& node) {
  v1::ReplicaSet next = record;
  next.set_epoch(record.epoch() + 1);
  next.set_leader(node);
  next.clear_shutdown();
  return next;
}

std::optional<LogPosition> shutdown_position(const v1::ReplicaSet& record) {
  // Ignore a shutdown position from another epoch, because more entries may have committed since.
  if (record.shutdown().epoch() != record.epoch()) return std::nullopt;
  return LogPosition{record.shutdown().last_epoch(), record.shutdown().last_index()};
}

void Election::poll() {
  const bool is_overdue = context_.now() - began_ >= context_.timeouts.lease();
  for (const auto& [node, link] : context_.links) {
    if (!link->is_up() || (!is_overdue && find_replica(record_, node) == nullptr)) continue;
    *link->requests().add_records() = record_;
    v1::Poll& request = *link->requests().add_polls();
    request.set_shard(record_.shard());
    request.set_version(record_.version());
  }
}

void Election::on_vote(const std::string& node, const v1::Vote& vote) {
  if (vote.version() != record_.version()) return;
  answers_[node] = {vote, context_.now()};
  if (vote.result() == v1::Vote::RESULT_GRANTED && !granted_at_) granted_at_ = context_.now();
}

const v1::Vote* Election::find_vote(const std::string& node) const {
  const auto found = answers_.find(node);
  const bool recent = found != answers_.end() &&
                      context_.now() - found->second.received_at < context_.timeouts.lease() / 2;
  return recent ? &found->second.vote : nullptr;
}

std::optional<v1::ReplicaSet> Election::decide(LogPosition last, bool complete) const {
  v1::ReplicaSet claim = next_epoch(record_, context_.self());
  std::uint32_t with_copy = 1;
  std::uint32_t granted = 1;
  bool expects_more = false;
  for (v1::ReplicaSet::Replica& replica : *claim.mutable_replicas()) {
    if (!replica.in_sync() || replica.node() == context_.self()) continue;
    const v1::Vote* vote = find_vote(replica.node());
    const v1::Vote::Result result = vote != nullptr ? vote->result() : v1::Vote::RESULT_REFUSED;
    replica.set_in_sync(result == v1::Vote::RESULT_GRANTED);
    if (result != v1::Vote::RESULT_NO_COPY) ++with_copy;
    if (result == v1::Vote::RESULT_GRANTED) {
      if (LogPosition{vote->last_epoch(), vote->last_index()} > last) return std::nullopt;
      ++granted;
    }
    expects_more |= result == v1::Vote::RESULT_REFUSED && replica.node() != record_.leader();
  }
  if (granted < std::min(record_.min_in_sync(), with_copy)) return std::nullopt;
  if (!complete && granted == 1 && with_copy > 1) return std::nullopt;
  // The claim removes every replica that has not granted its vote from the in-sync set. Wait one
  // heartbeat for replicas whose failure timeout expires slightly later, so that they stay in sync.
  if (expects_more && context_.now() - began_ < context_.timeouts.heartbeat()) return std::nullopt;
  return claim;
}

bool Election::supports_takeover(LogPosition last) const {
  const auto supporters =
      1 + std::ranges::count_if(answers_, [this](const auto& answer) {
        const v1::Vote* vote = find_vote(answer.first);
        return vote && (vote->result() == v1::Vote::RESULT_GRANTED || vote->suspects_leader());
      });
  // A takeover is slower than an ordinary election, because it must wait before it removes the
  // silent replicas. So delay it if an in-sync replica may still vote, or has a newer log and could
  // win itself. Count the delay from the first granted vote, because the voter may have lost the
  // leader later than this node.
  Duration wait = context_.timeouts.heartbeat();
  for (const v1::ReplicaSet::Replica& replica : record_.replicas()) {
    if (replica.node() == context_.self()) continue;
    const v1::Vote* vote = find_vote(replica.node());
    const bool granted = vote != nullptr && vote->result() == v1::Vote::RESULT_GRANTED;
    const bool may_help = granted ? LogPosition{vote->last_epoch(), vote->last_index()} > last
                                  : replica.node() != record_.leader();
    if (replica.in_sync() && may_help) wait = context_.timeouts.lease();
  }
  return supporters >= record_.min_in_sync() &&
         context_.now() - granted_at_.value_or(began_) >= wait;
}

std::string Election::problem(bool proven) const {
  std::set<std::string> silent;  // sorted, so that the status can group shards by their reason
  for (const v1::ReplicaSet::Replica& replica : record_.replicas()) {
    const bool counts = (replica.in_sync() || proven) && replica.node() != context_.self();
    if (counts && !find_vote(replica.node())) silent.insert(replica.node());
  }
  const std::string store = context_.records.problem();
  if (!store.empty())
    return fmt::format("its leader {} cannot be replaced: {}", record_.leader(), store);
  if (silent.empty() || context_.now() - began_ < context_.timeouts.lease()) return {};
  return fmt::format(
      "too few replicas to choose a leader: min_in_sync is {}, and there is no answer from {}. {}",
      record_.min_in_sync(), fmt::join(silent, ", "),
      context_.remedy("Start each missing node, with an empty data directory if its disk is lost. "
                      "If none can return, see `segue shard force-leader --help`"));
}

}  // namespace segue::node
