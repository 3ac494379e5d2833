#include "node/replication/election.h"

#include <fmt/core.h>

#include <algorithm>

namespace segue::node {

void Election::poll() {
  for (const v1::ReplicaSet::Replica& replica : record_.replicas()) {
    ReplicaLink* link = context_.link(replica.node());
    if (link == nullptr || !replica.in_sync()) continue;
    *link->requests().add_records() = record_;
    v1::Poll& request = *link->requests().add_polls();
    request.set_shard(record_.shard());
    request.set_version(record_.version());
  }
}

void Election::on_vote(const std::string& node, const v1::Vote& vote) {
  if (vote.version() == record_.version()) answers_[node] = {vote, context_.now()};
}

const v1::Vote* Election::find_vote(const std::string& node) const {
  const auto found = answers_.find(node);
  const bool recent = found != answers_.end() &&
                      context_.now() - found->second.received_at < context_.timeouts.lease() / 2;
  return recent ? &found->second.vote : nullptr;
}

std::optional<v1::ReplicaSet> Election::decide(LogPosition last, bool complete) const {
  v1::ReplicaSet claim = record_;
  claim.set_epoch(record_.epoch() + 1);
  claim.set_leader(context_.self());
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
  // The claim removes every member that has not granted its vote. Wait one heartbeat for those that
  // time out a moment later, so that they stay in the in-sync set.
  if (expects_more && context_.now() - began_ < context_.timeouts.heartbeat()) return std::nullopt;
  return claim;
}

std::string Election::problem() const {
  std::string silent;
  for (const v1::ReplicaSet::Replica& replica : record_.replicas()) {
    if (replica.in_sync() && replica.node() != context_.self() && !find_vote(replica.node())) {
      silent += (silent.empty() ? "" : ", ") + replica.node();
    }
  }
  const std::string store = context_.records.problem();
  if (!store.empty())
    return fmt::format("its leader {} cannot be replaced: {}", record_.leader(), store);
  if (silent.empty() || context_.now() - began_ < context_.timeouts.lease()) return {};
  return fmt::format(
      "too few replicas to choose a leader: min_in_sync is {}, and there is no answer from {}. "
      "Start each missing node, with an empty data directory if its disk is lost",
      record_.min_in_sync(), silent);
}

}  // namespace segue::node
