#include "router/publish/batch_split.h"

#include <algorithm>
#include <map>
#include <unordered_map>

namespace segue::router {

namespace {

/// A ShardPart under construction.
struct PartBuilder {
  ShardPart part;
  std::unordered_map<QueueId, std::size_t> target_of;
};

void add_target(PartBuilder& building, const Route::Target& target, std::uint32_t position) {
  std::vector<v1::QueueTarget>& targets = building.part.targets;
  const auto [found, added] = building.target_of.try_emplace(target.queue, targets.size());
  if (added) targets.emplace_back().set_queue_id(target.queue.value);
  targets[found->second].add_messages(position);
  if (target.is_best_effort) targets[found->second].add_best_effort_messages(position);
}

void add_message(std::map<ShardId, PartBuilder>& parts, const Route& route, std::uint32_t message) {
  PartBuilder* building = nullptr;
  for (const Route::Target& target : route.targets) {
    if (building == nullptr || building->part.shard != target.shard) {
      building = &parts[target.shard];
      building->part.shard = target.shard;
      building->part.required_index = std::max(building->part.required_index, route.required_index);
      building->part.positions.push_back(message);
    }
    add_target(*building, target, static_cast<std::uint32_t>(building->part.positions.size() - 1));
  }
}

}  // namespace

std::vector<ShardPart> split_uniform(const Route& route) {
  std::vector<ShardPart> parts;
  for (const Route::Target& target : route.targets) {
    if (parts.empty() || parts.back().shard != target.shard) {
      ShardPart& part = parts.emplace_back();
      part.shard = target.shard;
      part.required_index = route.required_index;
    }
    v1::QueueTarget& added = parts.back().targets.emplace_back();
    added.set_queue_id(target.queue.value);
    added.set_is_all_best_effort(target.is_best_effort);
  }
  return parts;
}

std::vector<ShardPart> split_by_shard(const std::vector<const Route*>& routes, std::uint32_t begin,
                                      std::uint32_t batch_count) {
  std::map<ShardId, PartBuilder> building;
  for (std::size_t i = 0; i < routes.size(); ++i) {
    if (routes[i] != nullptr) {
      add_message(building, *routes[i], begin + static_cast<std::uint32_t>(i));
    }
  }
  std::vector<ShardPart> parts;
  parts.reserve(building.size());
  for (auto& [shard, entry] : building) {
    const std::size_t count = entry.part.positions.size();
    for (v1::QueueTarget& target : entry.part.targets) {
      target.set_is_all_best_effort(target.best_effort_messages_size() == target.messages_size());
      if (target.is_all_best_effort()) target.clear_best_effort_messages();
      if (static_cast<std::size_t>(target.messages_size()) == count) target.clear_messages();
    }
    if (count == batch_count) entry.part.positions.clear();
    parts.push_back(std::move(entry.part));
  }
  return parts;
}

PartBatch batch_of(const ShardPart& part, const MessageBatchPtr& batch) {
  if (part.positions.empty()) {
    return {std::string(batch->serialized().view()), batch->bodies()};
  }
  MessageBatchBuilder builder;
  for (std::size_t i = 0; i < part.positions.size();) {
    std::size_t run = 1;
    while (i + run < part.positions.size() && part.positions[i + run] == part.positions[i] + run)
      ++run;
    builder.add(batch, part.positions[i], static_cast<std::uint32_t>(run));
    i += run;
  }
  MessageBatchBuilder::Built built = builder.take();
  std::string bodies;
  bodies.reserve(built.body_bytes);
  for (const SharedBytes& chunk : built.bodies) bodies += chunk.view();
  return {std::move(built.batch), SharedBytes::from(std::move(bodies))};
}

}  // namespace segue::router
