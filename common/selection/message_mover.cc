#include "common/selection/message_mover.h"

#include <utility>
#include <vector>

namespace segue {

Status MessageMover::move(Matches matches) {
  if (!options_.copy) SEGUE_RETURN_IF_ERROR(remover_.reserve(matches));
  std::vector<StoredMessage> copies;
  std::vector<FoundMessage> originals;
  copies.reserve(matches.messages.size());
  originals.reserve(matches.messages.size());
  for (FoundMessage& found : std::exchange(matches.messages, {})) {
    std::optional<v1::MessageHeader> header = redriven(options_.plan, found.message.header);
    if (!header) {
      ++without_origin_;
      continue;
    }
    copies.push_back({*std::move(header), found.message.body});
    originals.push_back(std::move(found));
  }
  const std::vector<bool> is_stored = writer_.write(std::move(copies));
  for (std::size_t i = 0; i < originals.size(); ++i) {
    if (is_stored[i]) matches.messages.push_back(std::move(originals[i]));
  }
  return remover_.remove(std::move(matches));
}

}  // namespace segue
