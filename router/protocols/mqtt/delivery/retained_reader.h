#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <set>
#include <string>

#include "common/messages/message_batch.h"
#include "router/protocols/mqtt/delivery/backlog.h"
#include "router/protocols/mqtt/session/context.h"
#include "router/protocols/mqtt/session/subscription_table.h"

namespace segue::router::mqtt {

/// Reads the retained messages for a connection's new subscriptions, one page at a time. Not
/// thread-safe.
class RetainedReader {
 public:
  /// The progress of one subscription. The page may also have topics that its filter does not
  /// match.
  struct Scan {
    std::string filter;
    std::uint64_t backlog_end;   // the Backlog mark up to which the session's messages come first
    std::string after_key = {};  // where the page starts
    MessageBatchPtr page = {};
    std::uint32_t next = 0;        // the index of the page's first unsent message
    std::string through_key = {};  // where the next page starts
    bool more = true;
    /// The topics whose new values the client has got since the page was requested. The page's
    /// values for them may be older, and must not be sent.
    std::set<std::string> overtaken = {};

    bool has_message() const { return page != nullptr && next < page->count(); }
  };

  RetainedReader(Context& context, SubscriptionTable& subscriptions)
      : context_(context), subscriptions_(subscriptions) {}

  /// Returns false if the virtual host has never had a retained message.
  bool has_store() const;

  /// Starts a scan. `done`, if set, normally runs once it is known whether the scan finds anything.
  /// Until then, the scan counts as a pending request of the connection.
  void start(const std::string& filter, std::uint64_t backlog_end, std::function<void()> done);
  /// Stops waiting for a read that is overdue.
  void poll();
  /// Returns the oldest scan if it has a message, and otherwise requests its next page.
  Scan* current();
  const std::list<Scan>& scans() const { return scans_; }

  /// Returns true if live messages must wait, because a retained one could otherwise follow a newer
  /// message of its topic. They do not wait while the retained messages are unavailable.
  bool defers_live_messages() const { return !scans_.empty() && !failing_; }
  /// Reports that the next message of the session's queue sets the retained value of `topic`.
  void on_live_message(const std::string& topic, const Backlog& backlog);
  /// Reads the unsent pages again, because messages that are newer may have been sent.
  void discard_pages();
  /// Discards the large unsent pages. Call while they wait for messages from a node, which may in
  /// turn wait for their memory.
  void release_memory();
  /// Returns true if a page has unsent messages.
  bool has_messages() const;
  /// Returns when a read is overdue, or when a failed one is repeated.
  TimePoint next_timer() const {
    return failing_ != (reading_ != nullptr) && !scans_.empty() ? due_at_ : TimePoint::max();
  }
  std::uint64_t memory_bytes() const;

 private:
  /// Limits the pages in memory. A later scan reads nothing until the earlier ones end.
  static constexpr std::size_t kMaxScansWithPages = 4;

  /// Returns the end of the scans that can have a page, or a request for one.
  std::list<Scan>::const_iterator active_end() const;
  void discard_pages_from(std::list<Scan>::iterator scan, std::uint64_t min_bytes);
  void read(std::list<Scan>::iterator scan);
  void on_page(Scan& scan, const v1::Reply& reply, const SharedBytes& bodies);
  void end_wait();

  Context& context_;
  SubscriptionTable& subscriptions_;
  std::list<Scan> scans_;
  const Scan* reading_ = nullptr;  // the scan whose page has been requested
  bool failing_ = false;
  bool discards_read_ = false;  // see discard_pages()
  TimePoint due_at_{};
  std::function<void()> on_first_page_;
};

}  // namespace segue::router::mqtt
