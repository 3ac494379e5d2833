#include "router/protocols/mqtt/pings.h"

#include <algorithm>
#include <utility>

namespace segue::router::mqtt {

namespace {

constexpr Duration kMaxPingDelay = std::chrono::seconds(1);
constexpr std::string_view kPingRequest{"\xC0\x00", 2};
constexpr std::string_view kPingResponse{"\xD0\x00", 2};

}  // namespace

void Pings::on_request(bool output_is_deferred) {
  if (answered_early_ > 0) {
    --answered_early_;
  } else if (output_is_deferred) {
    ++owed_;
  } else {
    context_.output.ping_response();
  }
}

void Pings::poll(bool output_is_deferred) {
  for (; !output_is_deferred && owed_ > 0; --owed_) context_.output.ping_response();
  const InputBuffer& input = context_.socket.input();
  const bool has_moved = std::exchange(consumed_, input.consumed()) != input.consumed();
  const bool has_new_input = input.received() > std::max(examined_, consumed_);
  if (owed_ == 0 && (has_moved || !has_new_input)) due_at_ = TimePoint::max();
  if (owed_ == 0 && !has_new_input) return;
  const TimePoint now = context_.services.time.now;
  due_at_ = std::min(due_at_, now + kMaxPingDelay);
  if (now < due_at_) return;
  due_at_ = TimePoint::max();
  // A client that does not read its output could otherwise make it grow without a limit.
  if (context_.socket.replies_backed_up()) return;
  const std::uint64_t ahead = look_ahead();
  answered_early_ += ahead;
  std::string answers;
  for (std::uint64_t left = ahead + std::exchange(owed_, 0); left > 0; --left)
    answers += kPingResponse;
  if (!answers.empty()) context_.socket.write_ahead(std::move(answers));
}

std::uint64_t Pings::look_ahead() {
  const std::string_view unread = context_.socket.input().unread();
  examined_ = std::max(examined_, consumed_);
  std::uint64_t count = 0;
  while (examined_ - consumed_ < unread.size()) {
    const std::string_view rest = unread.substr(examined_ - consumed_);
    const std::size_t size = packet_size(rest);
    if (size == 0) break;
    if (rest.starts_with(kPingRequest)) ++count;
    examined_ += size;
  }
  return count;
}

}  // namespace segue::router::mqtt
