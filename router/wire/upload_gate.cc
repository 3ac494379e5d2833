#include "router/wire/upload_gate.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "router/wire/buffered_socket.h"

namespace segue::router {

std::uint64_t UploadGate::room(const InputBuffer& input, const Session* session, bool is_paused) {
  const bool awaits_frame = input.awaited_bytes() > input.unread().size();
  const std::uint64_t frame_bytes = awaits_frame ? input.unread().size() : 0;
  Buffer buffer{latest_.size + frame_bytes, latest_.capacity, latest_.total};
  if (partial_bytes_ == 0 && awaits_frame)
    buffer = {frame_bytes, input.memory_bytes(), input.awaited_bytes()};
  const std::uint64_t received = partial_bytes_ + frame_bytes;
  const std::uint64_t total = std::min(std::max(buffer.total, received), Upload::kAnySize);
  if (session == nullptr || total <= kUnreservedBytes) {
    upload_.reset();
    return UINT64_MAX;
  }
  // A message that has ended must not pass its position in the wait queue on to the next one.
  const bool is_new = upload_ == nullptr || received < upload_->received_bytes();
  const bool has_size = buffer.total > 0 && latest_.size <= buffer.total;
  if (is_new || !upload_->suits(total)) {
    // A growing message must not pass through every wait queue, because it could exceed the limit
    // in each.
    const bool is_unbounded = size_class_of(total) == kLargeMessage && !(is_new && has_size);
    upload_ =
        std::make_unique<Upload>(memory_, session->id(), session->identity().vhost,
                                 is_unbounded ? Upload::kAnySize : total, [this] { link_.wake(); });
  }

  // Reserve only in proportion to what has arrived, so that announcing a size takes no memory.
  const std::uint64_t ahead = std::clamp<std::uint64_t>(buffer.size, BufferedSocket::kMinReadAhead,
                                                        BufferedSocket::kMaxReadAhead);
  const std::uint64_t next_size = buffer.size + ahead;
  const std::uint64_t capacity =
      std::max<std::uint64_t>(buffer.capacity, has_size ? capacity_towards(next_size, buffer.total)
                                                        : std::bit_ceil(next_size));
  const bool is_last_step = has_size && capacity >= buffer.total;
  const std::uint64_t others = partial_capacity_ - latest_.capacity;
  const bool may_read = others + capacity <= kUnreservedBytes ||
                        upload_->reserve(others + buffer.capacity, others + capacity, is_last_step);
  upload_->note_progress(received, total, is_paused || !may_read);
  if (!may_read) return 0;
  return is_last_step ? UINT64_MAX : capacity - buffer.size;
}

void PartialMessage::append(std::string_view part, std::size_t total) {
  gate_.partial_capacity_ -= memory_bytes();
  append_towards(bytes_, part, total);
  gate_.partial_capacity_ += memory_bytes();
  gate_.partial_bytes_ += part.size();
  gate_.latest_ = {size(), memory_bytes(), total};
}

std::string PartialMessage::take() {
  if (empty()) return {};
  gate_.partial_bytes_ -= size();
  gate_.partial_capacity_ -= memory_bytes();
  gate_.latest_ = {};
  return std::exchange(bytes_, {});
}

}  // namespace segue::router
