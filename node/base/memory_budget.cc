#include "node/base/memory_budget.h"

#include <string>
#include <utility>

namespace segue::node {

namespace {

constexpr std::size_t kCopyBelow = 8 << 10;

struct ChargedCopy {
  const char* data() const { return bytes.data(); }
  std::size_t size() const { return bytes.size(); }

  std::string bytes;
  MemoryAccount::Charge charge;
};

}  // namespace

SharedBytes MemoryBudget::track(const SharedBytes& bytes, std::size_t extra) {
  const std::size_t size = bytes.size();
  // Copy a slice that is less than half of its buffer. Other limits, such as the one on log entries
  // kept for a lagging replica, count only the slice and would miss the rest of the buffer.
  if (size > kCopyBelow && 2 * size >= bytes.owner()->allocated_bytes)
    return account_.charge(bytes, extra);
  return SharedBytes::adopt(ChargedCopy{std::string(bytes.view()), {account_, size + extra}}, size);
}

MessageBatchPtr MemoryBudget::track(MessageBatchPtr batch, std::size_t bytes) {
  const MessageBatch* raw = batch.get();
  auto owner = std::make_shared<const std::pair<MessageBatchPtr, MemoryAccount::Charge>>(
      std::move(batch), MemoryAccount::Charge(account_, bytes));
  return MessageBatchPtr(std::move(owner), raw);
}

void MemoryBudget::set_process_bytes(std::uint64_t bytes) {
  shares_.metadata = bytes - std::min(bytes, MemoryShares::kFixedBytes + used());
  const std::uint64_t fifths = metadata_nearly_high_ ? 3 : 4;
  metadata_nearly_high_ = shares_.metadata > shares_.high_metadata_bytes() / 5 * fifths;
}

storage::LoadedMessages MemoryBudget::tracked(const storage::LoadedMessages& loaded) {
  storage::LoadedMessages counted = loaded;
  MessageBatchPtr raw;
  MessageBatchPtr charged;
  for (MessageRun& run : counted.runs) {
    if (run.batch != raw) {
      raw = run.batch;
      charged = track(raw, raw->memory_bytes());
    }
    run.batch = charged;
  }
  return counted;
}

}  // namespace segue::node
