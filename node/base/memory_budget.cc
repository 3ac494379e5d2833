#include "node/base/memory_budget.h"

#include <string>
#include <utility>

namespace segue::node {

namespace {

constexpr std::size_t kCopyBelow = 8 << 10;

}  // namespace

template <typename Held>
struct MemoryBudget::Holder {
  Holder(Held value, std::uint64_t size, Counter counter)
      : held(std::move(value)), bytes(size), used(std::move(counter)) {
    used->fetch_add(bytes, std::memory_order_relaxed);
  }
  ~Holder() { used->fetch_sub(bytes, std::memory_order_relaxed); }
  Holder(const Holder&) = delete;
  Holder& operator=(const Holder&) = delete;

  const Held held;
  const std::uint64_t bytes;
  const Counter used;
};

SharedBytes MemoryBudget::track(SharedBytes bytes, std::size_t extra) {
  const std::size_t size = bytes.size();
  if (size <= kCopyBelow) {
    auto holder =
        std::make_shared<const Holder<std::string>>(std::string(bytes.view()), size + extra, used_);
    const char* data = holder->held.data();
    return SharedBytes(std::move(holder), data, size);
  }
  const char* data = bytes.data();
  auto holder = std::make_shared<const Holder<SharedBytes>>(std::move(bytes), size + extra, used_);
  return SharedBytes(std::move(holder), data, size);
}

MessageBatchPtr MemoryBudget::track(MessageBatchPtr batch, std::size_t bytes) {
  const MessageBatch* raw = batch.get();
  auto holder = std::make_shared<const Holder<MessageBatchPtr>>(std::move(batch), bytes, used_);
  return MessageBatchPtr(std::move(holder), raw);
}

void MemoryBudget::set_process_bytes(std::uint64_t bytes) {
  shares_.metadata = bytes - std::min(bytes, MemoryShares::kFixedBytes + used());
}

storage::LoadedMessages MemoryBudget::tracked(const storage::LoadedMessages& loaded) {
  storage::LoadedMessages counted = loaded;
  MessageBatchPtr raw;
  MessageBatchPtr held;
  for (MessageRun& run : counted.runs) {
    if (run.batch != raw) {
      raw = run.batch;
      held = track(raw, raw->memory_bytes());
    }
    run.batch = held;
  }
  return counted;
}

}  // namespace segue::node
