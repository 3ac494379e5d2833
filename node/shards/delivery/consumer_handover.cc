#include "node/shards/delivery/consumer_handover.h"

#include <algorithm>
#include <memory>

namespace segue::node {

std::vector<PeerId> ConsumerHandover::take(ShardId shard, const std::vector<Queue*>& queues,
                                           v1::DeliveryState& state) {
  std::vector<PeerId> peers;
  const auto consumers = subscriptions_.extract(shard);
  for (const auto& consumer : consumers) {
    auto peer = std::find(peers.begin(), peers.end(), consumer->peer());
    if (peer == peers.end()) peer = peers.insert(peer, consumer->peer());
    v1::MovedConsumer& moved = *state.add_consumers();
    moved.set_router(static_cast<std::uint32_t>(peer - peers.begin()));
    consumer->save(moved, subscriptions_.now());
    subscriptions_.save_deadlines(*consumer, moved);
    const Queue* queue = consumer->candidate_of();
    moved.set_role_undecided(queue != nullptr && !queue->readers->is_decided);
  }
  for (Queue* queue : queues) {
    queue->readers.reset();
    queue->each_lane([&](Lane& lane) {
      if (!lane.groups) return;
      v1::MovedGroups& groups = *state.add_groups();
      groups.set_queue_id(lane.messages.id().value);
      lane.groups->move_to(groups);
    });
  }
  return peers;
}

Queue* ConsumerHandover::find_queue(ShardId shard, std::uint64_t id) {
  Queue* queue = queues_.find_queue(QueueId{id});
  return queue != nullptr && queue->messages.shard() == shard ? queue : nullptr;
}

void ConsumerHandover::restore(ShardId shard, const v1::DeliveryState& state,
                               const std::vector<PeerId>& peers) {
  for (const v1::MovedGroups& groups : state.groups()) {
    Lane* lane = queues_.find(QueueId{groups.queue_id()});
    if (lane == nullptr || lane->messages.shard() != shard || !lane->groups) continue;
    lane->groups->restore(groups, lane->messages.cursor());
    // The handover has the keys of these messages, so they need not be read.
    for (const std::uint64_t known : groups.sequences()) lane->messages.end_unkeyed({known, known});
  }
  Restored restored;
  for (const v1::MovedConsumer& moved : state.consumers()) {
    Queue* queue = find_queue(shard, moved.terms().queue_id());
    if (queue == nullptr || moved.router() >= peers.size()) continue;
    const PeerId peer = peers[moved.router()];
    if (subscriptions_.find(peer, moved.number()) != nullptr) continue;
    Consumer& consumer = moved.for_gets()
                             ? *subscriptions_.find_for_gets(peer, moved.number(), *queue)
                             : subscriptions_.add(peer, moved.number(), *queue, moved.terms());
    consumer.restore(moved);
    // The active consumer comes first, so the others cannot take its role.
    if (consumer.candidate_of() != nullptr && !moved.handed_over() && !moved.role_undecided())
      queue->readers->is_decided = true;
    restore_unacked(consumer, moved, restored);
    subscriptions_.restore_deadlines(consumer, moved);
    if (moved.for_gets() || !moved.stopped()) continue;
    queue->readers->remove(consumer);
    if (moved.handed_over() && consumer.candidate_of() != nullptr)
      queue->readers->remove_candidate(consumer);
    consumer.stop();
    queue->drop_readers_if_unused();
  }
}

void ConsumerHandover::restore_unacked(Consumer& consumer, const v1::MovedConsumer& moved,
                                       Restored& restored) {
  std::uint64_t previous = 0;
  for (const v1::UnackedRun& saved : moved.unacked()) {
    const Unacked::Run run{
        QueueId{saved.lane()}, Sequence{saved.first_sequence()}, saved.count(), saved.bytes(),
        Unacked::second_of(subscriptions_.now() - std::chrono::seconds(saved.age_seconds()))};
    const NumberRange numbers{saved.first_number(), saved.first_number() + run.count - 1};
    const NumberRange sequences = run.sequences();
    Lane* lane = queues_.find(run.queue);
    const bool fits_lane = consumer.stream() != nullptr
                               ? lane == nullptr
                               : lane != nullptr && lane->messages.shard() == consumer.shard() &&
                                     sequences.last < lane->messages.cursor().value &&
                                     restored[run.queue] + run.count <= lane->messages.unacked();
    const bool fits = fits_lane && previous < numbers.first && numbers.first <= numbers.last &&
                      numbers.last < consumer.next_number() && sequences.first <= sequences.last;
    if (!fits) continue;
    previous = numbers.last;
    consumer.unacked().add(numbers.first, run, true);
    if (lane == nullptr) continue;
    restored[run.queue] += run.count;
    subscriptions_.lease(consumer, *lane, numbers);
    if (lane->groups) lane->groups->restore_unacked(consumer, sequences);
  }
}

}  // namespace segue::node
