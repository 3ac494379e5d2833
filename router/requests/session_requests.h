#pragma once

#include "router/catalog/queue_lookup.h"
#include "router/delivery/delivery_path.h"
#include "router/session/request_context.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Lists and closes this router's client sessions, and lists their consumers. Administrators see
/// all sessions, and other users see their own. Not thread-safe.
class SessionRequests {
 public:
  SessionRequests(const CatalogView& catalog, SessionTable& sessions, const DeliveryPath& delivery)
      : catalog_(catalog), sessions_(sessions), delivery_(delivery) {}

  void list(const RequestContext& context, const v1::ListSessions& request);
  void close(const RequestContext& context, const v1::CloseSession& request);
  void list_consumers(const RequestContext& context, const v1::ListConsumers& request);

 private:
  bool shows(const RequestContext& context, const Session* session) const;
  v1::SessionDescription describe(const Session& session) const;

  const CatalogView& catalog_;
  SessionTable& sessions_;
  const DeliveryPath& delivery_;
};

}  // namespace segue::router
