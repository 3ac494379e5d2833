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
  // Unlike store(), exchange() also makes visible what other threads wrote before calling wake().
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

void IoMailbox::end_sleep() {
  state_.exchange(State::kNotified);
  // Clear the wake-up signal even if it did not end this sleep. A late signal meant for an earlier
  // sleep would otherwise stay set and end every later sleep immediately.
  wakeup_.clear();
}

void IoMailbox::close() {
  std::vector<std::shared_ptr<ConsumerCore>> dirty;
  const std::lock_guard lock(mutex_);
  closed_ = true;
  dirty.swap(dirty_);  // drops the consumers only after the lock is released
}

}  // namespace segue::client
