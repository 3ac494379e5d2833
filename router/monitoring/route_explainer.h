#pragma once

#include <deque>
#include <memory>
#include <string>

#include "router/catalog/catalog_view.h"
#include "router/session/request_context.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Explains where a message would go, using the routing tables that publishes use. Also follows the
/// dead-letter settings of the queues that it reaches. An expensive route takes several ticks. Not
/// thread-safe.
class RouteExplainer {
 public:
  /// The references must outlive this object.
  RouteExplainer(std::string mqtt_exchange, CatalogView& catalog, SessionTable& sessions);
  ~RouteExplainer();

  /// Requires that the user may see the header's exchange. See v1::Request.explain_route for
  /// topics.
  void explain(const RequestContext& context, v1::MessageHeader header);
  void on_tick();

 private:
  class Explanation;

  /// Gives a header that names only an MQTT topic the exchange and the key of that topic.
  Status translate_topic(const RequestContext& context, v1::MessageHeader& header);
  void run();

  const std::string mqtt_exchange_;
  CatalogView& catalog_;
  SessionTable& sessions_;
  RoutingBudget budget_;
  std::deque<std::unique_ptr<Explanation>> pending_;
};

}  // namespace segue::router
