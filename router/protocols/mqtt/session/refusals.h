#pragma once

#include <cstddef>
#include <list>
#include <map>
#include <string>
#include <utility>

#include "common/base/loop_time.h"
#include "segue/v1/client.pb.h"

namespace segue::router::mqtt {

/// Remembers why the router has last refused each client id, for `segue mqtt show`. A client often
/// gets no reason, and the log leaves out lines when a whole fleet is refused. Not thread-safe.
class Refusals {
 public:
  using Key = std::pair<std::string, std::string>;  // the virtual host and the client id

  /// `time` must outlive this object.
  explicit Refusals(const LoopTime& time) : time_(time) {}

  /// Replaces the client's earlier refusal. Forgets the oldest one if there are too many.
  void add(const Key& client, std::string address, std::string reason);
  void remove(const Key& client);
  /// Sets `page.refusal` if the client has one.
  void describe(const Key& client, v1::ListSessionsOk& page) const;

 private:
  static constexpr std::size_t kMaxEntries = 4096;

  struct Entry {
    Key client;
    std::string address;
    std::string reason;
    TimePoint refused_at;
  };

  const LoopTime& time_;
  std::list<Entry> entries_;  // oldest first
  std::map<Key, std::list<Entry>::iterator> by_client_;
};

}  // namespace segue::router::mqtt
