#include "node/messages/message_priorities.h"

#include <algorithm>
#include <map>

namespace segue::node {

namespace {

std::vector<std::uint8_t> priorities_of_headers(const MessageBatch& batch,
                                                std::uint8_t max_priority, std::uint32_t step) {
  std::vector<std::uint8_t> priorities;
  priorities.reserve(batch.distinct_headers().size());
  for (const std::string_view header : batch.distinct_headers()) {
    const std::uint32_t wanted = find_times(header).priority / step;
    priorities.push_back(static_cast<std::uint8_t>(std::min<std::uint32_t>(wanted, max_priority)));
  }
  return priorities;
}

}  // namespace

std::vector<PriorityPositions> by_priority(const MessageBatch& batch,
                                           std::vector<std::uint32_t> positions,
                                           std::uint8_t max_priority, std::uint32_t step) {
  const std::vector<std::uint8_t> priorities = priorities_of_headers(batch, max_priority, step);
  const bool all_equal = std::all_of(priorities.begin(), priorities.end(),
                                     [&](std::uint8_t one) { return one == priorities.front(); });
  std::vector<PriorityPositions> sorted;
  if (all_equal) {
    sorted.push_back({priorities.front(), std::move(positions)});
    return sorted;
  }
  std::map<std::uint8_t, std::vector<std::uint32_t>> groups;
  const auto count =
      positions.empty() ? batch.count() : static_cast<std::uint32_t>(positions.size());
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::uint32_t position = positions.empty() ? i : positions[i];
    groups[priorities[batch.header_number(position)]].push_back(position);
  }
  for (auto& [priority, group] : groups) sorted.push_back({priority, std::move(group)});
  return sorted;
}

}  // namespace segue::node
