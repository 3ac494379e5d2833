#include "router/wire/delivery_tags.h"

#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <map>
#include <utility>

namespace segue::router {
namespace {

/// The consumer and the consumer's own tag, by channel tag.
using TagModel = std::map<std::uint64_t, std::pair<std::uint64_t, std::uint64_t>>;

TagModel model_of(const std::vector<DeliveryTags::Run>& runs) {
  TagModel model;
  for (const DeliveryTags::Run& run : runs) {
    for (std::uint64_t back = 0; back < run.tags.count(); ++back) {
      RC_ASSERT(model.try_emplace(run.last_tag - back, run.consumer, run.tags.last - back).second);
    }
  }
  return model;
}

RC_GTEST_PROP(DeliveryTags, BehavesLikeAMapOfSingleTags, ()) {
  DeliveryTags tags;
  TagModel open;
  TagModel marked;
  std::uint64_t last_tag = 0;
  std::uint64_t own_tags[3] = {};
  for (int step = 0; step < 60; ++step) {
    const int action = *rc::gen::element(0, 0, 1, 1, 1, 2, 3);
    if (action == 0) {
      const auto consumer = *rc::gen::element<std::uint64_t>(0, 1, 2);
      const auto count = *rc::gen::element<std::uint64_t>(1, 2, 5);
      std::uint64_t& own = own_tags[consumer];
      RC_ASSERT(tags.add(consumer, {own + 1, own + count}, true) == last_tag + 1);
      for (std::uint64_t i = 0; i < count; ++i) open[++last_tag] = {consumer, ++own};
    } else if (action == 1) {
      const auto tag = *rc::gen::resize(100, rc::gen::inRange<std::uint64_t>(0, last_tag + 2));
      const bool multiple = *rc::gen::element(false, false, true);
      const bool all = multiple && tag == 0;
      const bool known = all || open.contains(tag);
      RC_ASSERT(tags.mark(tag, multiple, v1::OUTCOME_ACK) == known);
      if (!known) continue;
      const auto first = multiple ? open.begin() : open.find(tag);
      const auto end = all ? open.end() : open.upper_bound(tag);
      marked.insert(first, end);
      open.erase(first, end);
    } else if (action == 2) {
      RC_ASSERT(model_of(tags.take_marked()) == std::exchange(marked, {}));
    } else {
      tags.unmark();
      open.merge(marked);
    }
  }
  RC_ASSERT(model_of(tags.take_unmarked()) == open);
  RC_ASSERT(model_of(tags.take_marked()) == marked);
}

}  // namespace
}  // namespace segue::router
