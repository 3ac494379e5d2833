#include "tests/simulation/etcd.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace segue::simulation {

namespace {

std::string describe_record(const v1::ReplicaSet& set) {
  std::string text = fmt::format("shard={} version={} epoch={} leader={}", set.shard(),
                                 set.version(), set.epoch(), set.leader());
  for (const v1::ReplicaSet::Replica& replica : set.replicas()) {
    text += fmt::format(" {}={}/{:04x}", replica.in_sync() ? "in_sync" : "learner", replica.node(),
                        replica.copy() & 0xffff);
  }
  return set.growing() ? text + " growing" : text;
}

}  // namespace

class Etcd::Connection final : public node::RecordStore {
 public:
  Connection(Etcd& etcd, Host& client)
      : etcd_(etcd), mailbox_(std::make_shared<Mailbox>(Mailbox{&client})) {}

  void exchange(std::vector<node::RecordSwap> swaps, Duration timeout) override {
    SEGUE_CHECK(!std::exchange(busy_, true));
    if (mailbox_->client->is_up()) etcd_.exchange(mailbox_, swaps, timeout);
  }
  std::optional<Result<node::StoredRecords>> take_result() override {
    if (mailbox_->result) busy_ = false;
    return std::exchange(mailbox_->result, std::nullopt);
  }

 private:
  Etcd& etcd_;
  const MailboxPtr mailbox_;
  bool busy_ = false;
};

std::unique_ptr<node::RecordStore> Etcd::connect(Host& client) {
  return std::make_unique<Connection>(*this, client);
}

void Etcd::partition(const Host& client, Duration duration) {
  partitions_[&client] = world_.now() + duration;
}

void Etcd::roll_back(std::size_t to) {
  if (to < history_.size()) records_ = history_[to];
  world_.record("records_lost");
  world_.trace("etcd", fmt::format("rolled back from revision {} to {}", revision(), to));
}

bool Etcd::lacks_records() const {
  return std::ranges::any_of(written_, [this](const auto& last) {
    const auto found = records_.find(last.first);
    v1::ReplicaSet stored;
    SEGUE_CHECK(found == records_.end() || stored.ParseFromString(found->second));
    return stored.version() < last.second.version();
  });
}

void Etcd::exchange(const MailboxPtr& mailbox, const std::vector<node::RecordSwap>& swaps,
                    Duration timeout) {
  const TimePoint now = world_.now();
  const auto fail = [&](Duration delay) {
    answer(mailbox, std::min(delay, timeout),
           Status(Code::kTimeout, "etcd did not answer (simulated)"));
  };
  // A connection that has lost its packets ends soon after the path is back.
  const auto fail_soon_after = [&](TimePoint end) { fail(end - now + node::kMinStoreTimeout); };
  ++requests_;
  if (!swaps.empty()) world_.record("swap_sent");
  if (now < stopped_until_) return fail(world_.up_to(node::kMinStoreTimeout));
  if (const TimePoint healed = partitions_[mailbox->client]; now < healed) {
    if (world_.one_in(2)) land(swaps, healed, 1s);
    return fail_soon_after(healed);
  }
  if (now < late_until_ && !swaps.empty()) {
    land(swaps, late_until_, 1s);
    return fail_soon_after(late_until_);
  }
  const Duration delay = swaps.empty() ? world_.up_to(delay_.get()) : delay_.get();
  const Duration latency = world_.up_to(max_latency_);
  land(swaps, now + delay, latency);
  if (now < mute_until_ && !swaps.empty()) return fail_soon_after(mute_until_);
  if (delay + latency >= timeout) return fail(timeout);
  world_.after(delay + latency,
               [this, mailbox] { answer(mailbox, world_.up_to(max_latency_), records_); });
}

void Etcd::land(const std::vector<node::RecordSwap>& swaps, TimePoint begin, Duration spread) {
  for (const node::RecordSwap& swap : swaps)
    world_.at(begin + world_.up_to(spread), [this, swap] { apply(swap); });
}

void Etcd::apply(const node::RecordSwap& swap) {
  const auto current = records_.find(swap.shard);
  if ((current == records_.end() ? "" : current->second) != swap.expected) return;
  history_.push_back(records_);
  records_[swap.shard] = swap.value;
  v1::ReplicaSet& written = written_[swap.shard];
  SEGUE_CHECK(written.ParseFromString(swap.value));
  world_.trace("etcd", describe_record(written));
  const auto first = tokens_.try_emplace({swap.shard, written.version()}, written.token()).first;
  if (first->second != written.token()) {
    forked_.insert(swap.shard);
    world_.record("record_forked");
  }
  world_.record("record_changed");
}

void Etcd::answer(const MailboxPtr& mailbox, Duration delay, Result<node::StoredRecords> result) {
  world_.after(delay, [mailbox, reply = std::move(result)] {
    mailbox->result = reply;
    mailbox->client->wake();
  });
}

}  // namespace segue::simulation
