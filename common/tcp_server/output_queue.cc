#include "common/tcp_server/output_queue.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace segue::tcp {

void OutputQueue::add(std::string text) {
  // Texts are joined up to this size, so that many small writes need few parts.
  constexpr std::size_t kMaxJoinedBytes = 256 << 10;
  if (text.empty()) return;
  size_ += text.size();
  if (tail_.empty()) {
    tail_ = std::move(text);
  } else if (tail_.size() + text.size() <= kMaxJoinedBytes) {
    tail_ += text;
  } else {
    parts_.push_back({std::exchange(tail_, std::move(text)), {}});
  }
}

void OutputQueue::add(SharedBytes body) {
  if (body.empty()) return;
  size_ += body.size();
  body_bytes_ += body.size();
  parts_.push_back({std::exchange(tail_, {}), std::move(body)});
}

void OutputQueue::add(OutputQueue other) {
  SEGUE_CHECK(other.popped_text_ == 0);
  if (!other.parts_.empty() && !tail_.empty()) parts_.push_back({std::exchange(tail_, {}), {}});
  parts_.splice(parts_.end(), other.parts_);
  size_ += other.size_ - other.tail_.size();
  body_bytes_ += other.body_bytes_;
  add(std::move(other.tail_));
}

std::span<std::string_view> OutputQueue::peek(std::span<std::string_view> pieces,
                                              std::size_t max_bytes) const {
  std::size_t count = 0;
  // Returns true if there is room for a further piece.
  const auto append = [&](std::string_view bytes) {
    bytes = bytes.substr(0, max_bytes);
    if (!bytes.empty()) pieces[count++] = bytes;
    max_bytes -= bytes.size();
    return count < pieces.size() && max_bytes > 0;
  };
  std::size_t skipped = popped_text_;
  for (const auto& [text, body] : parts_) {
    if (!append(std::string_view(text).substr(std::exchange(skipped, 0))) || !append(body.view()))
      return pieces.first(count);
  }
  append(std::string_view(tail_).substr(skipped));
  return pieces.first(count);
}

void OutputQueue::pop(std::size_t bytes) {
  SEGUE_CHECK(bytes <= size_);
  size_ -= bytes;
  popped_text_ += bytes;
  for (; !parts_.empty(); parts_.pop_front()) {
    auto& [text, body] = parts_.front();
    if (popped_text_ < text.size()) return;
    const std::size_t of_body = std::min(popped_text_ - text.size(), body.size());
    body_bytes_ -= of_body;
    if (of_body < body.size()) {
      body = body.slice(body.view().substr(of_body));
      popped_text_ = text.size();
      return;
    }
    popped_text_ -= text.size() + of_body;
  }
  if (size_ > 0) return;
  std::string().swap(tail_);  // an idle connection keeps no buffer
  popped_text_ = 0;
}

std::list<OutputQueue::Part> OutputQueue::take_parts() {
  SEGUE_CHECK(popped_text_ == 0);
  if (!tail_.empty()) parts_.push_back({std::exchange(tail_, {}), {}});
  size_ = body_bytes_ = 0;
  return std::exchange(parts_, {});
}

}  // namespace segue::tcp
