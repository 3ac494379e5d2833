#include "node/cluster/replication/pace_monitor.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

namespace segue::node {
namespace {

constexpr int kSlowFactor = 3;
constexpr std::uint32_t kPeriodsUntilSlow = 6;
constexpr std::uint32_t kMinRecoveryPeriods = 20;
constexpr std::uint32_t kMaxRecoveryPeriods = 600;
// While a node recovers, each slow period cancels this many normal periods.
constexpr std::uint32_t kSetbackPeriods = 4;
// A node that is slow again within this many periods needs twice as long to recover.
constexpr std::uint32_t kProbationPeriods = 1200;
// A write counts as one more write for each multiple of this size. When all disks are saturated,
// the one with the most lag makes the largest writes, and would otherwise seem much slower.
constexpr std::uint64_t kBytesPerWrite = 4 << 20;
// At this round-trip time, one of the two connections between two nodes can fail to reconnect.
constexpr Duration kVerySlowRoundTrip = std::chrono::seconds(1);
// Timeouts grow by at most this much. A slower disk counts as hung.
constexpr Duration kMaxExtraTimeout = std::chrono::seconds(15);

Duration sync_time_of(const v1::NodePace& pace) {
  return std::chrono::microseconds(pace.sync_us());
}

Duration round_trip_of(const v1::NodePace& pace) {
  return std::chrono::microseconds(pace.round_trip_us());
}

Duration commit_time_of(const v1::NodePace& pace) {
  return sync_time_of(pace) + round_trip_of(pace);
}

std::string in_milliseconds(Duration time) {
  return fmt::format("{:.1f} ms", std::chrono::duration<double, std::milli>(time).count());
}

/// Handles very slow links on which only this node's connection is still up. The peer cannot
/// measure such a link, so its own verdict misses the problem. If this node has a fast link to
/// another peer, treats the peer as slow. Otherwise, counts the link against this node.
void blame_one_sided_links(std::vector<PeerPace>& peers) {
  const bool has_fast_link = std::ranges::any_of(peers, [](const PeerPace& peer) {
    return peer.round_trip > Duration::zero() && kSlowFactor * peer.round_trip < kVerySlowRoundTrip;
  });
  for (PeerPace& peer : peers) {
    if (peer.round_trip > Duration::zero() || peer.longer_round_trip < kVerySlowRoundTrip) continue;
    if (has_fast_link) {
      peer.pace.set_verdict(v1::NodePace::VERDICT_SLOW);
    } else {
      peer.round_trip = peer.longer_round_trip;
    }
  }
}

}  // namespace

std::uint32_t to_pace_us(Duration time) {
  const Duration longest = std::chrono::hours(1);
  return static_cast<std::uint32_t>(
      std::max<Duration::rep>(1, std::min(time, longest) / std::chrono::microseconds(1)));
}

void PaceMonitor::update(const storage::LogTimings& disk, std::vector<PeerPace> peers) {
  // Keep counting a slow write that has just finished. Otherwise, the reported sync time would drop
  // until the end of the period.
  if (disk.writes != disk_.writes) sync_time_ = std::max(sync_time_, disk_.unfinished);
  disk_ = disk;
  peers_ = std::move(peers);
  blame_one_sided_links(peers_);
  pace_.set_sync_us(to_pace_us(std::max(sync_time_, disk.unfinished)));
}

void PaceMonitor::on_iteration(Duration busy) {
  longest_iteration_ = std::max(longest_iteration_, busy);
}

void PaceMonitor::end_period(Duration threshold) {
  pace_.set_iteration_us(to_pace_us(std::exchange(longest_iteration_, {})));
  pace_.set_written_bytes(disk_.bytes - disk_before_.bytes);
  const std::string disk = judge_disk(threshold);
  const std::string links = judge_links(threshold);
  // Ignore the period if this node wrote far more than every peer. A node that is catching up
  // saturates its disk, which does not show that the disk is slow.
  const bool is_busier = std::ranges::all_of(peers_, [this](const PeerPace& peer) {
    return pace_.written_bytes() > kSlowFactor * peer.pace.written_bytes() + kBytesPerWrite;
  });
  if (!disk.empty() && is_busier) return;
  if (!disk.empty()) return count_period(Cause::kDisk, disk);
  count_period(links.empty() ? Cause::kNone : Cause::kLink, links);
}

std::string PaceMonitor::judge_disk(Duration threshold) {
  const storage::LogTimings before = std::exchange(disk_before_, disk_);
  const std::uint64_t writes =
      disk_.writes - before.writes + (disk_.bytes - before.bytes) / kBytesPerWrite;
  if (writes > 0) {
    sync_time_ = (disk_.total - before.total) / static_cast<Duration::rep>(writes);
  } else if (disk_.unfinished == Duration::zero()) {
    return {};
  }
  if (disk_.unfinished >= kPeriod) sync_time_ = std::max(sync_time_, disk_.unfinished);
  const std::optional<Duration> others = usual(self_, sync_time_of);
  if (!others || sync_time_ <= std::max(threshold, kSlowFactor * *others)) return {};
  return fmt::format(
      "its disk is slow: a sync takes {}, against {} on its peers. Check the disk of its data "
      "directory for errors, throttling and other load",
      in_milliseconds(sync_time_), in_milliseconds(*others));
}

std::string PaceMonitor::judge_links(Duration threshold) {
  const std::optional<Duration> others = usual(self_, round_trip_of);
  // A slow node leads no shards, so low bandwidth now delays only the traffic towards it. Use the
  // longer round trip, or the node would seem to have recovered.
  const auto judged_round_trip = [this](const PeerPace& peer) {
    return cause_ == Cause::kLink ? peer.longer_round_trip : peer.round_trip;
  };
  std::vector<Duration> round_trips;
  std::vector<const PeerPace*> slow;
  bool peer_is_to_blame = false;
  for (const PeerPace& peer : peers_) {
    if (peer.round_trip == Duration::zero()) continue;
    // Subtract event loop delays. At each end, a ping can wait for up to two loop iterations.
    const Duration busy = 2 * (std::chrono::microseconds(pace_.iteration_us()) +
                               std::chrono::microseconds(peer.pace.iteration_us()));
    round_trips.push_back(std::max(peer.round_trip - busy, Duration::zero()));
    if (!others || judged_round_trip(peer) - busy <= std::max(threshold, kSlowFactor * *others))
      continue;
    if (!is_slow(peer.node)) slow.push_back(&peer);
    peer_is_to_blame |= is_slow(peer.node) && peer.pace.slow_links() > 0;
  }
  // This node may have declared itself slow before it learned that the peer has slow links to other
  // nodes too. The fault is then the peer's, so recover immediately.
  if (cause_ == Cause::kLink && slow.empty() && peer_is_to_blame) score_ = 0;
  std::ranges::sort(round_trips);
  pace_.set_round_trip_us(
      round_trips.empty() ? 0 : to_pace_us(round_trips[(round_trips.size() - 1) / 2]));
  pace_.set_slow_links(static_cast<std::uint32_t>(slow.size()));
  // Both ends notice a slow link, but only one should declare itself slow: the node with more slow
  // links, or in a tie the node with the greater id.
  const auto gives_way = [this](const PeerPace* peer) {
    return std::pair(pace_.slow_links(), self_) > std::pair(peer->pace.slow_links(), peer->node);
  };
  if (std::ranges::none_of(slow, gives_way)) return {};
  std::vector<std::string> links;
  links.reserve(slow.size());
  for (const PeerPace* peer : slow) {
    links.push_back(fmt::format("{} to {}", in_milliseconds(judged_round_trip(*peer)), peer->node));
  }
  return fmt::format(
      "its network is slow: a round trip takes {}, against {} between its peers. Check these links "
      "for packet loss and congestion",
      fmt::join(links, ", "), in_milliseconds(*others));
}

void PaceMonitor::count_period(Cause found, const std::string& problem) {
  const bool was_slow = cause_ != Cause::kNone;
  if (!was_slow && probation_periods_ > 0) --probation_periods_;
  if (found == Cause::kNone) {
    if (score_ > 0) --score_;
    if (score_ > 0 && was_slow) return;
    pace_.set_verdict(v1::NodePace::VERDICT_NORMAL);
    if (!was_slow) return;
    cause_ = Cause::kNone;
    reason_.clear();
    probation_periods_ = kProbationPeriods;
    return log_.info("node_recovered");
  }
  if (was_slow) {
    score_ = std::min(score_ + kSetbackPeriods, recovery_periods_);
  } else if (++score_ < kPeriodsUntilSlow) {
    return pace_.set_verdict(v1::NodePace::VERDICT_SUSPECT);
  } else {
    score_ = recovery_periods_ = probation_periods_ > 0
                                     ? std::min(2 * recovery_periods_, kMaxRecoveryPeriods)
                                     : kMinRecoveryPeriods;
  }
  pace_.set_verdict(v1::NodePace::VERDICT_SLOW);
  cause_ = found;
  reason_ = fmt::format(
      "{}, or replace the node. Until it has been fast for {} s, it gives up its leaderships, and "
      "stays out of the in-sync sets that can do without it",
      problem, recovery_periods_ * kPeriod / std::chrono::seconds(1));
  if (!was_slow) log_.warn("node_slow", {{"reason", reason_}});
}

const v1::NodePace& PaceMonitor::pace_of(std::string_view node) const {
  if (node == self_) return pace_;
  const auto found = std::ranges::find(peers_, node, &PeerPace::node);
  return found != peers_.end() ? found->pace : v1::NodePace::default_instance();
}

bool PaceMonitor::is_slow(std::string_view node) const {
  return pace_of(node).verdict() == v1::NodePace::VERDICT_SLOW;
}

bool PaceMonitor::is_slow_or_suspect(std::string_view node) const {
  return pace_of(node).verdict() != v1::NodePace::VERDICT_NORMAL;
}

bool PaceMonitor::needs_probes() const {
  return is_slow_or_suspect(self_) || std::ranges::any_of(peers_, [](const PeerPace& peer) {
           return peer.pace.verdict() != v1::NodePace::VERDICT_NORMAL;
         });
}

std::optional<Duration> PaceMonitor::usual(std::string_view node,
                                           Duration (*measure)(const v1::NodePace&)) const {
  std::vector<Duration> values;
  const auto add = [&](std::string_view id, const v1::NodePace& reported) {
    const Duration value = measure(reported);
    if (id != node && reported.verdict() != v1::NodePace::VERDICT_SLOW && value > Duration::zero())
      values.push_back(value);
  };
  add(self_, pace_);
  for (const PeerPace& peer : peers_) add(peer.node, peer.pace);
  if (values.empty()) return std::nullopt;
  std::ranges::sort(values);
  return values[values.size() / 2];
}

Duration PaceMonitor::extra_timeout(std::string_view node) const {
  return std::min(kSlowFactor * usual(node, commit_time_of).value_or(Duration()), kMaxExtraTimeout);
}

Duration PaceMonitor::time_needed_by(std::string_view node) const {
  // An entry can wait for the sync in progress, and then for its own.
  return std::min(2 * commit_time_of(pace_of(node)), kMaxExtraTimeout);
}

}  // namespace segue::node
