#pragma once

#include <cstddef>
#include <list>
#include <map>
#include <string>
#include <string_view>
#include <utility>

namespace segue {

/// A queue in which groups of items, such as those of one virtual host, take turns. The items of
/// one group leave in the order of their arrival. Not thread-safe.
template <typename Item>
class FairQueue {
 public:
  FairQueue() = default;
  FairQueue(const FairQueue&) = delete;
  FairQueue& operator=(const FairQueue&) = delete;

  bool empty() const { return size_ == 0; }
  std::size_t size() const { return size_; }
  std::size_t size_of(std::string_view group) const {
    const auto found = groups_.find(group);
    return found == groups_.end() ? 0 : found->second.size();
  }

  void push(std::string_view group, Item item) {
    auto found = groups_.find(group);
    if (found == groups_.end()) found = groups_.try_emplace(std::string(group)).first;
    found->second.push_back(std::move(item));
    ++size_;
  }
  /// Removes the oldest item of the group whose turn it is. Requires that the queue is not empty.
  Item pop() {
    while (current_ == groups_.end() || current_->second.empty()) advance();
    Item item = std::move(current_->second.front());
    current_->second.pop_front();
    --size_;
    return item;
  }
  /// Passes the turn on. A turn also ends when its group has no more items.
  void end_turn() {
    if (current_ != groups_.end()) advance();
  }

 private:
  using Groups = std::map<std::string, std::list<Item>, std::less<>>;

  void advance() {
    if (current_ == groups_.end()) {
      current_ = groups_.begin();
    } else {
      current_ = current_->second.empty() ? groups_.erase(current_) : std::next(current_);
    }
  }

  Groups groups_;
  typename Groups::iterator current_ = groups_.end();
  std::size_t size_ = 0;
};

}  // namespace segue
