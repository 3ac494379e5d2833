#include "cli/messages/browse_reader.h"

#include <utility>

namespace segue::cli {

client::Result<std::vector<BrowseReader::Entry>> BrowseReader::next() {
  while (more_) {
    auto page = delayed_ ? admin_.browse_delayed(queue_, after_) : admin_.browse(queue_, after_);
    if (!page) return page.error();
    corrupt_ += page->corrupt;
    more_ = page->more && page->through > after_;
    after_ = page->through;
    std::vector<Entry> entries;
    entries.reserve(page->messages.size());
    for (std::size_t i = 0; i < page->messages.size(); ++i) {
      Entry& entry = entries.emplace_back();
      entry.position = page->positions[i];
      entry.message = std::move(page->messages[i]);
      if (!page->due_ms.empty()) entry.due_ms = page->due_ms[i];
      if (page->states.empty()) continue;
      entry.state = page->states[i];
      entry.delivery_count = page->delivery_counts[i];
    }
    if (!entries.empty()) return entries;
  }
  return std::vector<Entry>();
}

}  // namespace segue::cli
