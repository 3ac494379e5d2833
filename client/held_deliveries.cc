#include "segue/held_deliveries.h"

#include "client/consumer_core.h"
#include "client/delivered_frame.h"

namespace segue::client {

HeldDeliveries::HeldDeliveries() = default;
HeldDeliveries::~HeldDeliveries() = default;

void HeldDeliveries::add(const Delivery& delivery) {
  const DeliveredFrame& frame = *delivery.frame_;
  if (&frame.consumer() != consumer_.get()) {
    clear();
    consumer_ = frame.consumer().shared_from_this();
  }
  ++size_;
  const std::uint64_t id = delivery.id();
  if (!held_.empty() && held_.back().last + 1 == id) {
    held_.back().last = id;
  } else {
    held_.push_back({id, id});
  }
}

void HeldDeliveries::release() {
  for (const Ids& ids : held_) {
    consumer_->release({ids.first, ids.last});
  }
  clear();
}

void HeldDeliveries::clear() {
  held_.clear();
  size_ = 0;
}

}  // namespace segue::client
