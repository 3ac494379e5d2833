#include "client/link/io_mailbox.h"

#include <utility>

namespace segue::client {

bool IoMailbox::post(Command command) {
  {
    const std::lock_guard lock(mutex_);
    if (closed_) return false;
    commands_.push_back(std::move(command));
  }
  wake();
  return true;
}

void IoMailbox::add_dirty(std::shared_ptr<ConsumerCore> consumer) {
  const std::lock_guard lock(mutex_);
  if (!closed_) dirty_.push_back(std::move(consumer));
}

void IoMailbox::send_or_wake() {
  // The state also keeps a callback from locking the mutex that its own thread holds.
  if (state_ == State::kSleeping) {
    const std::unique_lock lock(connection_mutex_, std::try_to_lock);
    if (lock && sender_ && sender_()) return;
  }
  wake();
}

void IoMailbox::wake() {
  if (state_.exchange(State::kNotified) == State::kSleeping) wakeup_.signal();
}

std::vector<IoMailbox::Command> IoMailbox::take_commands() {
  // Use exchange() rather than store() for its acquire ordering. This thread must see everything
  // that other threads wrote before they called wake().
  state_.exchange(State::kWorking);
  const std::lock_guard lock(mutex_);
  return std::exchange(commands_, {});
}

std::vector<std::shared_ptr<ConsumerCore>> IoMailbox::take_dirty() {
  const std::lock_guard lock(mutex_);
  return std::exchange(dirty_, {});
}

bool IoMailbox::begin_sleep() {
  State expected = State::kWorking;
  return state_.compare_exchange_strong(expected, State::kSleeping);
}

void IoMailbox::close() {
  sender_ = nullptr;
  std::vector<std::shared_ptr<ConsumerCore>> dirty;
  const std::lock_guard lock(mutex_);
  closed_ = true;
  dirty.swap(dirty_);  // `dirty` outlives `lock`, so no consumer is destroyed under the mutex
}

}  // namespace segue::client
