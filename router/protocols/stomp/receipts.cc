#include "router/protocols/stomp/receipts.h"

namespace segue::router::stomp {

std::uint64_t Receipts::add_publish() {
  ++last_publish_;
  unconfirmed_.add({last_publish_, last_publish_});
  return last_publish_;
}

void Receipts::on_confirmed(NumberRange publishes) {
  unconfirmed_.remove(publishes);
  write_ready();
}

void Receipts::add(const std::string* id) {
  if (id != nullptr) push({last_publish_, *id, {}});
}

void Receipts::add_error(Status error) {
  push({last_publish_, {}, std::move(error)});
}

void Receipts::push(Answer answer) {
  bytes_ += answer.bytes();
  waiting_.push_back(std::move(answer));
  write_ready();
}

void Receipts::write_ready() {
  const std::uint64_t lowest = unconfirmed_.empty() ? UINT64_MAX : unconfirmed_.front().first;
  for (; !waiting_.empty() && waiting_.front().after_publish < lowest; waiting_.pop_front()) {
    const Answer& answer = waiting_.front();
    if (answer.error.is_ok()) {
      output_.receipt(answer.id);
    } else {
      output_.error(answer.error);
    }
    bytes_ -= answer.bytes();
  }
}

void Receipts::clear() {
  waiting_.clear();
  bytes_ = 0;
}

}  // namespace segue::router::stomp
