#include "router/protocols/mqtt/protocol.h"

namespace segue::router::mqtt {

void Protocol::on_router_query(const v1::RouterQuery& query, v1::Reply& reply) {
  client_ids_.on_claims(query, reply);
  const std::string& client_id = query.request().list_sessions().mqtt_client();
  if (!client_id.empty() && query.sees_all())
    services_.refusals.describe({query.vhost(), client_id}, *reply.mutable_list_sessions_ok());
}

void Protocol::add_metrics(metrics::Report& report) const {
  const Discards& discards = services_.discards;
  report.gauge("segue_router_mqtt_connections", "MQTT clients that have logged in.")
      .add(client_ids_.size());
  report.counter("segue_router_mqtt_discarded_messages_total", "MQTT messages that were dropped.")
      .add(discards.no_matching_filter, {{"reason", "no_matching_filter"}})
      .add(discards.no_local, {{"reason", "no_local"}})
      .add(discards.not_authorized, {{"reason", "not_authorized"}})
      .add(discards.too_large, {{"reason", "too_large"}})
      .add(discards.expired, {{"reason", "expired"}})
      .add(discards.no_space, {{"reason", "no_space"}})
      .add(discards.failed_wills, {{"reason", "failed_will"}});
}

}  // namespace segue::router::mqtt
