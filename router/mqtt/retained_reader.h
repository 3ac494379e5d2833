#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <string>

#include "common/messages/message_batch.h"
#include "router/mqtt/context.h"

namespace segue::router::mqtt {

/// Reads the retained messages for a connection's new subscriptions, one page at a time. Not
/// thread-safe.
class RetainedReader {
 public:
  /// The progress of one subscription. The page may also have topics that its filter does not
  /// match.
  struct Scan {
    std::string filter;
    MessageBatchPtr page = {};
    std::uint32_t next = 0;  // the index of the page's first unsent message
    std::string through_key = {};
    bool more = true;

    bool has_message() const { return page != nullptr && next < page->count(); }
  };

  explicit RetainedReader(Context& context) : context_(context) {}

  /// Starts a scan. `done`, if set, runs once it is known whether the scan can find anything.
  void start(const std::string& filter, std::function<void()> done);
  /// Returns the oldest scan if it has a message, and otherwise requests its next page.
  Scan* current();
  const std::list<Scan>& scans() const { return scans_; }

  /// Returns true if live messages must wait, because a retained one could otherwise follow a newer
  /// message of its topic. They do not wait while the retained messages are unavailable.
  bool holds_live_messages() const { return !scans_.empty() && !failing_; }
  TimePoint next_timer() const { return failing_ && !reading_ ? retry_at_ : TimePoint::max(); }
  std::uint64_t memory_bytes() const;

 private:
  v1::Request request_for(const Scan& scan) const;
  void on_page(Scan& scan, const v1::Reply& reply, const SharedBytes& bodies);

  Context& context_;
  std::list<Scan> scans_;
  bool reading_ = false;
  bool failing_ = false;
  TimePoint retry_at_{};
};

}  // namespace segue::router::mqtt
