#include "router/wire/upload_gate.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "router/wire/buffered_socket.h"

namespace segue::router {

std::uint64_t UploadGate::expected_bytes(const InputBuffer& input) const {
  constexpr std::uint64_t kFramingBytes = 64;
  const std::uint64_t frame = input.lacks_bytes() ? input.awaited_bytes() : 0;
  if (announced_bytes_ > 0 && frame <= announced_bytes_ + kFramingBytes)
    return std::min(announced_bytes_, Upload::kAnySize - 1);
  const bool is_open_ended = frame > Upload::kUnreservedBytes && input.is_open_ended();
  return partial_bytes_ > 0 || is_open_ended ? Upload::kAnySize : frame;
}

std::uint64_t UploadGate::room(const InputBuffer& input, const Session* session, bool is_paused) {
  const bool has_consumed = std::exchange(consumed_, input.consumed()) != input.consumed();
  if (has_consumed && partial_bytes_ == 0) finish();
  const std::uint64_t total = expected_bytes(input);
  if (session == nullptr || total <= Upload::kUnreservedBytes) {
    upload_.reset();
    return UINT64_MAX;
  }
  if (upload_ == nullptr || !upload_->suits(total)) {
    // A growing message must not pass through every wait queue, because it could exceed the limit
    // in each.
    upload_ = std::make_unique<Upload>(services_.uploads, session->id(), session->identity().vhost,
                                       upload_ == nullptr ? total : Upload::kAnySize,
                                       [this] { link_.wake(); });
  }

  Upload::Need need{.has_size = total != Upload::kAnySize};
  // The unfinished frame includes its framing, which must not make the message look complete.
  need.received =
      std::min(partial_bytes_ + (input.lacks_bytes() ? input.unread().size() : 0), total - 1);
  need.held = std::max<std::uint64_t>(partial_capacity_, need.received);
  need.may_wait = need.received >= min_read_ahead_;
  const std::uint64_t next_size = std::max(need.received + 1, 2 * Upload::kUnreservedBytes);
  need.next = need.has_size ? capacity_towards(next_size, total) : std::bit_ceil(next_size);
  // Announcing many interleaved messages reserves no more than one of them could.
  const std::uint64_t max_bytes = services_.config.limits.max_message_bytes;
  need.whole = std::min(total, std::max(need.next, need.held + max_bytes));
  if (!need.has_size) need.whole = std::max(need.next, max_bytes);
  if (!upload_->reserve(need, is_paused)) return 0;

  const std::uint64_t limit = std::max<std::uint64_t>(upload_->reserved_bytes(), min_read_ahead_);
  if (limit < total) return limit - need.received;
  // Small messages are read many at a time. A larger one may be followed by one that must wait.
  return size_class_of(total) == kSmallMessage ? UINT64_MAX
                                               : total - need.received + min_read_ahead_;
}

void UploadGate::finish() {
  if (upload_ != nullptr) upload_->finish();
  upload_.reset();
}

void PartialMessage::append(std::string_view part, std::size_t total) {
  gate_.partial_capacity_ -= memory_bytes();
  append_towards(bytes_, part, total);
  gate_.partial_capacity_ += memory_bytes();
  gate_.partial_bytes_ += part.size();
}

std::string PartialMessage::take() {
  if (!empty()) gate_.finish();
  return release();
}

std::string PartialMessage::release() {
  announce(0);
  gate_.partial_bytes_ -= size();
  gate_.partial_capacity_ -= memory_bytes();
  return std::exchange(bytes_, {});
}

}  // namespace segue::router
