#include "router/monitoring/router_peers.h"

#include <utility>

#include "common/catalog/user_tags.h"

namespace segue::router {

namespace {

constexpr Duration kRelayTimeout = std::chrono::seconds(2);
/// Limits the memory for replies, and the work that clients can cause on other routers.
constexpr std::size_t kMaxRunningGathers = 8;

}  // namespace

std::map<std::string, Node*> RouterPeers::other_routers() const {
  std::map<std::string, Node*> routers;
  for (const auto& [id, node] : nodes_.all()) {
    if (!node->up) continue;
    for (const std::string& router : node->state.routers()) {
      if (router == router_id_) continue;
      // The node that spoke last is the least likely to have failed.
      Node*& chosen = routers[router];
      if (chosen == nullptr || chosen->last_frame_at < node->last_frame_at) chosen = node.get();
    }
  }
  return routers;
}

void RouterPeers::gather(const RequestContext& context, v1::Request request, Done done,
                         Reach reach) {
  const Session* const session = sessions_.find(context.session());
  if (session == nullptr) return;
  const Rights user(catalog_.state().users(), session->principal());
  Gather gather{context.session(), {}, std::move(done)};
  *gather.query.mutable_request() = std::move(request);
  gather.query.set_vhost(context.vhost());
  gather.query.set_principal(session->principal().key());
  gather.query.set_sees_all(user.has_role(kMonitoringTag));
  gather.query.set_is_administrator(user.has_role(kAdministratorTag));
  // A provisional login may rest on a catalog that lacks the users that other routers know.
  if (reach == Reach::kThisRouter || context.provisional_login()) return finish(gather);
  waiting_.push_back(std::move(gather));
  start_waiting();
}

void RouterPeers::gather(v1::RouterQuery query, Done done) {
  waiting_.push_back({std::nullopt, std::move(query), std::move(done)});
  start_waiting();
}

void RouterPeers::announce(v1::RouterQuery query, Done done) {
  waiting_.push_back({std::nullopt, std::move(query), std::move(done), /*asks_self=*/false});
  start_waiting();
}

bool RouterPeers::is_abandoned(const Gather& gather) const {
  return gather.session && !sessions_.contains(*gather.session);
}

void RouterPeers::start_waiting() {
  while (!waiting_.empty() && running_.size() < kMaxRunningGathers) {
    Gather gather = std::move(waiting_.front());
    waiting_.pop_front();
    if (!is_abandoned(gather)) gather.awaited = other_routers();
    if (gather.session) {
      for (const std::string& router : departed_.out_of_reach())
        gather.result.add_missing_routers(router);
    }
    if (gather.awaited.empty()) {
      finish(gather);
      continue;
    }
    v1::Relay message;
    message.set_id(next_id_++);
    message.set_payload(gather.query.SerializeAsString());
    for (const auto& [router, node] : gather.awaited) {
      message.set_router(router);
      node->outbox.relay(message);
    }
    gather.deadline = time_.now + kRelayTimeout;
    running_.emplace(message.id(), std::move(gather));
  }
}

void RouterPeers::finish(Gather& gather) {
  if (is_abandoned(gather)) return;
  for (const auto& [router, node] : gather.awaited) gather.result.add_missing_routers(router);
  if (gather.asks_self) gather.replies[router_id_] = answer_(gather.query);
  gather.done(gather.replies, std::move(gather.result));
}

void RouterPeers::on_relay(Node& node, v1::Relay& message) {
  if (!message.is_reply()) {
    v1::RouterQuery query;
    v1::Reply reply = query.ParseFromString(message.payload()) ? answer_(query) : v1::Reply();
    reply.set_request_id(1);  // an empty payload would mean that the node could not relay
    message.set_is_reply(true);
    message.set_payload(reply.SerializeAsString());
    return node.outbox.relay(std::move(message));
  }
  const auto found = running_.find(message.id());
  if (found == running_.end() || found->second.awaited.erase(message.router()) == 0) return;
  v1::Reply reply;
  if (!message.payload().empty() && reply.ParseFromString(message.payload())) {
    found->second.replies[message.router()] = std::move(reply);
  } else {
    found->second.result.add_missing_routers(message.router());
  }
  if (!found->second.awaited.empty()) return;
  finish(running_.extract(found).mapped());
  start_waiting();
}

void RouterPeers::on_tick() {
  while (!running_.empty() && running_.begin()->second.deadline <= time_.now)
    finish(running_.extract(running_.begin()).mapped());
  start_waiting();
}

}  // namespace segue::router
