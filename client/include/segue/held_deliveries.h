#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "segue/delivery.h"

namespace segue::client {

class ConsumerCore;

/// Remembers one consumer's deliveries so that they can be returned to the queue later, without
/// keeping the messages in memory. Stores only ranges of numbers. Not thread-safe.
class HeldDeliveries {
 public:
  HeldDeliveries();
  ~HeldDeliveries();
  HeldDeliveries(const HeldDeliveries&) = delete;
  HeldDeliveries& operator=(const HeldDeliveries&) = delete;

  /// Adds `delivery`. It counts towards size() even after its session has ended.
  void add(const Delivery& delivery);
  std::uint64_t size() const { return size_; }
  /// Returns all added deliveries to their queue, like Delivery::release(), and forgets them.
  void release();
  /// Forgets the deliveries. They stay unsettled until the connection closes.
  void clear();

 private:
  struct Ids {
    std::uint64_t first;
    std::uint64_t last;
  };

  std::shared_ptr<ConsumerCore> consumer_;
  std::vector<Ids> held_;
  std::uint64_t size_ = 0;
};

}  // namespace segue::client
