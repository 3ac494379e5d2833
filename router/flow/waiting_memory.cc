#include "router/flow/waiting_memory.h"

namespace segue::router {

void WaitingMemory::update(std::uint64_t capacity, const BytesByVhost& sessions) {
  pool_.set_capacity(capacity);
  std::erase_if(uploads_, [](const auto& upload) { return upload.use_count() == 1; });
  sessions_.clear();
  for (const auto& [vhost, bytes] : sessions) sessions_.push_back(pool_.reserve(vhost, bytes));
  pool_.prune();
}

std::shared_ptr<const void> WaitingMemory::reserve(std::string_view vhost, std::uint64_t bytes,
                                                   bool is_worker) {
  if (is_worker ? pool_.used() + bytes > pool_.capacity() : !pool_.fits(vhost, bytes))
    return nullptr;
  return uploads_.emplace_back(std::make_shared<Reservation>(pool_.reserve(vhost, bytes)));
}

}  // namespace segue::router
