#include "common/base/memory_account.h"

#include <utility>

namespace segue {

struct MemoryAccount::ChargedBuffer : Buffer {
  ChargedBuffer(std::shared_ptr<const Buffer> buffer, Charge counted)
      : Buffer{buffer->allocated_bytes, buffer->original != nullptr ? buffer->original : buffer},
        inner(std::move(buffer)),
        charge(std::move(counted)) {}

  const std::shared_ptr<const Buffer> inner;  // the original, or another charge for it
  const Charge charge;
};

SharedBytes MemoryAccount::charge(const SharedBytes& bytes, std::size_t extra) {
  constexpr std::size_t kMinEntriesToPrune = 8;
  if (charged_.size() >= prune_at_) {
    std::erase_if(charged_, [](const auto& entry) { return entry.second.expired(); });
    prune_at_ = 2 * charged_.size() + kMinEntriesToPrune;
  }
  const std::shared_ptr<const Buffer>& owner = bytes.owner();
  std::weak_ptr<const Buffer>& known =
      charged_[(bytes.is_charged() ? owner->original : owner).get()];
  std::shared_ptr<const Buffer> buffer = known.lock();
  if (buffer == nullptr) {
    buffer = std::make_shared<const ChargedBuffer>(owner, Charge(*this, owner->allocated_bytes));
    known = buffer;
  }
  if (extra > 0) buffer = std::make_shared<const ChargedBuffer>(buffer, Charge(*this, extra));
  return {std::move(buffer), bytes.view()};
}

}  // namespace segue
