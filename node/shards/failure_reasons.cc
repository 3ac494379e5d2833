#include "node/shards/failure_reasons.h"

#include <algorithm>

namespace segue::node {

void FailureReasons::set(QueueId lane, NumberRange sequences, std::string reason) {
  erase(lane, sequences);
  while (entries_.size() >= kMaxEntries) erase(entries_.front().lane, entries_.front().sequences);
  insert(entries_.end(), {lane, sequences, std::move(reason)});
}

void FailureReasons::insert(std::list<Entry>::iterator before, Entry entry) {
  const Key key(entry.lane, entry.sequences.last);
  by_last_[key] = entries_.insert(before, std::move(entry));
}

void FailureReasons::erase_entries(QueueId lane, NumberRange sequences) {
  while (true) {
    const auto found = by_last_.lower_bound({lane, sequences.first});
    if (found == by_last_.end()) return;
    const auto entry = found->second;
    const NumberRange own = entry->sequences;
    if (entry->lane != lane || own.first > sequences.last) return;
    by_last_.erase(found);
    if (own.first < sequences.first)
      insert(entry, {lane, {own.first, sequences.first - 1}, entry->reason});
    if (own.last > sequences.last)
      insert(entry, {lane, {sequences.last + 1, own.last}, entry->reason});
    entries_.erase(entry);
  }
}

FailureReasons::Entry FailureReasons::first_of(QueueId lane, NumberRange sequences) const {
  const auto found = by_last_.lower_bound({lane, sequences.first});
  if (found == by_last_.end() || found->first.first != lane) return {lane, sequences, {}};
  const Entry& next = *found->second;
  if (next.sequences.first > sequences.first)
    return {lane, {sequences.first, std::min(sequences.last, next.sequences.first - 1)}, {}};
  return {lane, {sequences.first, std::min(sequences.last, next.sequences.last)}, next.reason};
}

}  // namespace segue::node
