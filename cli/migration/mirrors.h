#pragma once

// Plans the queues that a migration keeps at the source for temporary queues at the destination.
// No I/O.
//
// A consumer that has moved declares its exclusive or auto-delete queue only at the destination, so
// the source would drop what is still published for it. Two kinds of queues collect those messages:
//
// - A mirror has the bindings of the temporary queue. It is bounded, and expires when unused, so it
//   survives a restart of the migration but does not outlast it for long.
// - A placeholder has the name of an auto-delete queue, and so collects what is published through
//   the default exchange. It has the same settings, so that a worker that returns can declare it.

#include <map>
#include <string>
#include <vector>

#include "cli/migration/broker.h"
#include "common/base/clock.h"

namespace segue::cli {

/// The mirrors and placeholders that a run knows.
struct Collectors {
  /// Maps each subscriber's queue to the name of its mirror.
  std::map<Definitions::Key, std::string> mirrors;
  /// Like `mirrors`, for subscribers that have left. The next plan deletes these mirrors.
  std::map<Definitions::Key, std::string> unused_mirrors;
  /// The placeholders that this run has created or found, and when the destination last had each.
  std::map<Definitions::Key, TimePoint> placeholders;
};

struct CollectorPlan {
  Collectors next;  // the input of the next plan
  Definitions to_create;
  std::vector<v1::BindingDefinition> to_unbind;
  std::vector<Definitions::Key> mirrors_to_delete;
  /// Delete these only if they are still empty and unused.
  std::vector<Definitions::Key> placeholders_to_delete;
  std::vector<std::string> notes;
};

/// Plans the changes at the source for a run that follows. The next plan repeats a change that has
/// failed, except for a deletion.
CollectorPlan plan_collectors(const BrokerView& source, const BrokerView& destination,
                              const Collectors& known, TimePoint now);

/// Returns the mirrors that an earlier run has left, and that no other run is emptying.
Collectors existing_mirrors(const BrokerView& source, const BrokerView& destination);

}  // namespace segue::cli
