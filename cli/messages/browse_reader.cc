#include "cli/messages/browse_reader.h"

#include <utility>

namespace segue::cli {

client::Result<std::vector<BrowseReader::Placed>> BrowseReader::next() {
  while (more_) {
    auto page = delayed_ ? admin_.browse_delayed(queue_, after_) : admin_.browse(queue_, after_);
    if (!page) return page.error();
    corrupt_ += page->corrupt;
    more_ = page->more && page->through > after_;
    after_ = page->through;
    std::vector<Placed> placed;
    placed.reserve(page->messages.size());
    for (std::size_t i = 0; i < page->messages.size(); ++i) {
      Placed& one = placed.emplace_back();
      one.place = page->places[i];
      one.message = std::move(page->messages[i]);
      if (!page->due_ms.empty()) one.due_ms = page->due_ms[i];
    }
    if (!placed.empty()) return placed;
  }
  return std::vector<Placed>();
}

}  // namespace segue::cli
