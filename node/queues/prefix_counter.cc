#include "node/queues/prefix_counter.h"

#include <algorithm>
#include <functional>
#include <utility>

namespace segue::node {

void PrefixCounter::add(std::string_view key) {
  end_levels(static_cast<std::size_t>(std::ranges::mismatch(key, last_key_).in1 - key.begin()));
  for (std::size_t dot = key.find('.', levels_.back().length); dot != key.npos;
       dot = key.find('.', dot + 1))
    levels_.push_back({dot + 1});
  ++levels_.back().keys;
  ++levels_.back().own_keys;
  last_key_ = key;
}

void PrefixCounter::end_levels(std::size_t length) {
  while (levels_.back().length > length) {
    const Level ended = levels_.back();
    levels_.pop_back();
    levels_.back().keys += ended.keys;
    if (ended.own_keys >= min_keys_) {
      found_.push_back({last_key_.substr(0, ended.length), ended.keys, ended.own_keys});
    } else {
      levels_.back().own_keys += ended.own_keys;
    }
  }
}

std::vector<PrefixCounter::Prefix> PrefixCounter::finish() {
  end_levels(0);
  std::ranges::stable_sort(found_, std::greater(), &Prefix::own_keys);
  return std::move(found_);
}

}  // namespace segue::node
