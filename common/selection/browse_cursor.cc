#include "common/selection/browse_cursor.h"

#include <algorithm>

#include "common/proto_helpers/message_state.h"

namespace segue {

void BrowseCursor::select_page(v1::Browse& browse) const {
  browse.set_delayed(next_.is_in_delayed);
  browse.set_partition(next_.partition);
  browse.set_after(next_.after);
}

BrowseCursor::Step BrowseCursor::advance(const v1::BrowseOk& page) {
  next_.partition = page.partition();
  next_.after = page.through();
  NumberRange wanted{0, UINT64_MAX};
  if (page.has_batch() && page.has_following() && !options_.includes_new) {
    const std::uint64_t through = page.through() & kBrowseSequenceMask;
    wanted.last = ends_.try_emplace(page.lane(), through + page.following()).first->second;
    if (const auto skipped = options_.skipped.find(page.lane());
        skipped != options_.skipped.end()) {
      wanted.first = skipped->second + 1;
      next_.after += skipped->second - std::min(skipped->second, through);
    }
    if (through >= wanted.last) next_.after |= kBrowseSequenceMask;
    next_.lane = page.lane();
    next_.lane_end = wanted.last;
  }
  const Step step{wanted, next_};
  if (page.more()) return step;
  // Scan the ready messages after the delayed ones, to also find those that have become due.
  has_more_ = next_.is_in_delayed && !options_.only_delayed;
  if (has_more_) next_ = {};
  return step;
}

}  // namespace segue
