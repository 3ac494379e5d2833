#include "client/io_mailbox.h"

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
  {
    const std::lock_guard lock(mutex_);
    if (closed_) return;
    dirty_.push_back(std::move(consumer));
  }
  wake();
}

void IoMailbox::wake() {
  if (state_.exchange(State::kNotified) == State::kSleeping) wakeup_.signal();
}

std::vector<IoMailbox::Command> IoMailbox::take_commands() {
  state_.exchange(State::kWorking);  // an exchange, to acquire the writes that preceded wake()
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

void IoMailbox::end_sleep() {
  state_.exchange(State::kNotified);
  // Always clear: a signal meant for an earlier sleep may have arrived late, and would otherwise
  // end every sleep immediately.
  wakeup_.clear();
}

void IoMailbox::close() {
  std::vector<std::shared_ptr<ConsumerCore>> dirty;
  const std::lock_guard lock(mutex_);
  closed_ = true;
  dirty.swap(dirty_);  // destroyed after the lock is released
}

}  // namespace segue::client
