#include "node/shards/host/backlog_limits.h"

#include <algorithm>

namespace segue::node {

namespace {

/// The queues may hold this multiple of the room that they leave.
constexpr std::uint64_t kBacklogToRoom = 10;
/// On a small disk, they leave this fraction of `free_disk_limit`, which is one file of the log.
constexpr std::uint64_t kLimitToLeastRoom = 4;
/// They also leave room for the last batches, which may exceed an allowance.
constexpr std::uint64_t kLeastRoom = 8 << 20;
/// The large queues together may fluctuate by this fraction of the room that they must leave.
constexpr std::uint64_t kRoomToSlack = 4;
/// A stopped queue continues once it has shrunk by half its slack, or by this much.
constexpr std::uint64_t kEnoughShrinkage = 64 << 20;
/// It also continues once it could grow by a quarter, or by this much. Less room than that comes
/// and goes with the files of the write-ahead log.
constexpr std::uint64_t kEnoughNewRoom = 512 << 20;

std::uint64_t excess_over(std::uint64_t value, std::uint64_t base) {
  return value - std::min(value, base);
}

/// Returns the room that queues of this total size must leave.
std::uint64_t reserve_for(std::uint64_t held, std::uint64_t free_disk_limit) {
  // A node blocks publishes only after the log has got ahead of the segments, so a backlog that
  // nothing stops would also fill some of `free_disk_limit`. It must keep nine tenths of that too.
  // The log's spare files take up to half as much again.
  const std::uint64_t tenth = held / kBacklogToRoom;
  const std::uint64_t least = std::max(kLeastRoom, free_disk_limit / kLimitToLeastRoom);
  const std::uint64_t log_bytes = free_disk_limit + free_disk_limit / 2;
  return std::max(excess_over(tenth, log_bytes), std::min(tenth, least));
}

/// Returns how much a queue of this size may grow before it has more than its share.
std::uint64_t fair_growth(const DiskUse& disk, std::uint64_t bytes) {
  std::uint64_t held = disk.other_bytes;
  std::uint64_t at_least_as_large = 0;
  for (const auto& [id, size] : disk.queues) {
    held += std::min(size, bytes);
    at_least_as_large += size >= bytes ? 1 : 0;
  }
  // Each new byte shrinks the room, and raises `held` once for each queue that counts with `bytes`.
  return excess_over(disk.room, reserve_for(held, disk.free_disk_limit)) * kBacklogToRoom /
         (kBacklogToRoom + at_least_as_large);
}

/// The state of all queues together.
struct AllBacklogs {
  std::uint64_t bytes = 0;
  /// This does not depend on the present room. Otherwise a brief shortage would stop a queue of
  /// constant size, such as a stream at its retention limit, which then could never shrink.
  std::uint64_t slack = 0;
  std::uint64_t large_queues = 0;
};

BacklogLimit next_limit(const BacklogLimit& before, std::uint64_t bytes, std::uint64_t fair,
                        const AllBacklogs& all) {
  const std::uint64_t slack = all.slack / all.large_queues;
  const std::uint64_t step = std::min(slack / 2, kEnoughShrinkage);
  // The ceilings follow the sizes down, and only a fair growth raises the total one. Otherwise the
  // fluctuations of other queues would add up to any amount.
  const std::uint64_t own = std::min(excess_over(before.ceiling, bytes), slack);
  const std::uint64_t total_ceiling = std::min(before.total_ceiling, all.bytes + all.slack);
  const std::uint64_t regained = std::max(own, excess_over(total_ceiling, all.bytes));
  if (before.is_stopped() && regained <= step && fair <= std::min(bytes / 4, kEnoughNewRoom))
    return {bytes, 0, std::max(before.ceiling, bytes), total_ceiling};
  const std::uint64_t allowance = std::max(fair, regained);
  // Routers only estimate their publishes' sizes, so the queue may never quite reach its ceiling.
  if (bytes > before.bytes && allowance <= step / 4) return {bytes, 0, bytes, total_ceiling};
  return {bytes, std::max<std::uint64_t>(allowance, 1), bytes + std::max(fair, own),
          fair > 0 ? std::max(total_ceiling, all.bytes + fair) : total_ceiling};
}

}  // namespace

BacklogLimits limit_backlogs(const DiskUse& disk, const BacklogLimits& previous) {
  std::uint64_t held = disk.other_bytes;
  for (const auto& [id, bytes] : disk.queues) held += bytes;
  const std::uint64_t space = disk.free_disk_limit + disk.room + held;
  BacklogLimits limits;
  for (const auto& [id, bytes] : disk.queues) {
    if (bytes > space / kMaxBacklogs) limits[id].bytes = bytes;
  }
  const AllBacklogs all{held, reserve_for(held, disk.free_disk_limit) / kRoomToSlack,
                        limits.size()};
  for (auto& [id, limit] : limits) {
    const auto known = previous.find(id);
    limit = next_limit(known != previous.end() ? known->second : limit, limit.bytes,
                       fair_growth(disk, limit.bytes), all);
  }
  return limits;
}

}  // namespace segue::node
