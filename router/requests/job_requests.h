#pragma once

#include <memory>

#include "router/catalog/queue_lookup.h"
#include "router/requests/queue_requests.h"
#include "router/requests/take_requests.h"
#include "router/session/request_context.h"

namespace segue::router {

/// Cancels jobs by their message id. Each request browses one page without its bodies, and purges
/// the matches. The router keeps nothing between two requests. Not thread-safe.
class JobRequests {
 public:
  /// The references must outlive this object.
  JobRequests(const QueueLookup& lookup, QueueRequests& queues, TakeRequests& takes)
      : lookup_(lookup), queues_(queues), takes_(takes) {}

  void cancel(const RequestContext& context, const v1::CancelJob& request);

 private:
  struct Page;
  using PagePtr = std::shared_ptr<Page>;

  void on_browsed(const PagePtr& page, const v1::BrowseOk& browsed);
  void purge_matches(const PagePtr& page);
  void on_purged(const PagePtr& page, const v1::TakeMessagesOk& purged);

  const QueueLookup& lookup_;
  QueueRequests& queues_;
  TakeRequests& takes_;
};

}  // namespace segue::router
