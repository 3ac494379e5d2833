#include "common/proto_helpers/catalog_epochs.h"

#include <algorithm>
#include <iterator>

#include "segue/v1/peer.pb.h"

namespace segue {
namespace {

template <typename Epochs>
auto first_epoch_after(const Epochs& epochs, CatalogIndex index) {
  return std::partition_point(epochs.begin(), epochs.end(), [index](const v1::CatalogEpoch& epoch) {
    return epoch.first_index() <= index.value;
  });
}

}  // namespace

void CatalogEpochs::add(const v1::CatalogEpoch& epoch) {
  if (epochs_.size() == kMaxEpochs) epochs_.erase(epochs_.begin());
  epochs_.push_back(epoch);
}

std::uint64_t CatalogEpochs::at(CatalogIndex index) const {
  if (!epochs_.empty() && epochs_.back().first_index() <= index.value) return epochs_.back().id();
  const auto next = first_epoch_after(epochs_, index);
  return next == epochs_.begin() ? 0 : std::prev(next)->id();
}

bool CatalogEpochs::skipped(QueueId queue) const {
  return std::any_of(epochs_.begin(), epochs_.end(), [queue](const v1::CatalogEpoch& epoch) {
    return epoch.skipped_queue_id() <= queue.value && queue.value < epoch.first_queue_id();
  });
}

void CatalogEpochs::describe(CatalogIndex from, v1::CatalogFeed& feed) const {
  auto next = first_epoch_after(epochs_, from);
  *feed.add_epochs() = next == epochs_.begin() ? v1::CatalogEpoch() : *std::prev(next);
  for (; next != epochs_.end(); ++next) *feed.add_epochs() = *next;
}

bool CatalogEpochs::diverge_from(const v1::CatalogFeed& feed, CatalogIndex end) const {
  const CatalogIndex common = std::min(end, CatalogIndex(feed.index()));
  const std::uint64_t own = at(common);
  if (own == 0) return false;
  const auto next = first_epoch_after(feed.epochs(), common);
  // The feed's epochs start after `common` only if the receiver has rejected an earlier feed.
  if (next == feed.epochs().begin()) return true;
  const std::uint64_t other = std::prev(next)->id();
  return other != 0 && other != own;
}

}  // namespace segue
