#include "client/operator_calls.h"

#include "client/admin_calls.h"
#include "common/base/utf8.h"

namespace segue::client {

Result<v1::Reply> call(Admin& admin, v1::Request request) {
  return fetch<v1::Reply>(admin, std::move(request), std::identity());
}

Result<v1::Reply> call(Admin& admin, v1::Request request, std::string& bodies) {
  ConnectionCore& core = ConnectionCore::of(admin);
  return wait<v1::Reply>([&] {
    auto promise = std::make_shared<std::promise<Result<v1::Reply>>>();
    core.request(std::move(request), core.admin_timeout(),
                 [promise, &bodies](const Result<v1::Reply>& reply, const SharedBytes& received) {
                   bodies = received.view();
                   promise->set_value(reply);
                 });
    return promise->get_future();
  });
}

std::future<Result<v1::Reply>> call_async(Admin& admin, v1::Request request) {
  return send_request<v1::Reply>(ConnectionCore::of(admin), std::move(request), std::identity());
}

Result<std::uint64_t> publish_serialized(Admin& admin, std::string_view header,
                                         std::string_view body) {
  return ConnectionCore::of(admin).window().publish(header, body, /*may_wait=*/true);
}

Status run_listing(Admin& admin, const std::function<segue::Status(RequestSender&)>& list,
                   std::set<std::string>* missing_routers) {
  // A segue::Status cannot express every error of the client library, so the original is kept.
  struct Adapter final : RequestSender {
    segue::Result<v1::Reply> request(const v1::Request& message) override {
      auto reply = call(*target, message);
      if (reply && missing != nullptr)
        missing->insert(reply->missing_routers().begin(), reply->missing_routers().end());
      if (reply) return std::move(*reply);
      outcome = reply.error();
      return segue::Status(Code::kInternalError, reply.error().text);
    }
    Admin* target = nullptr;
    std::set<std::string>* missing = nullptr;
    Status outcome;
  } sender;
  sender.target = &admin;
  sender.missing = missing_routers;
  const segue::Status listed = list(sender);
  SEGUE_CHECK(listed.is_ok() == sender.outcome.is_ok());
  return sender.outcome;
}

Result<v1::ClusterStatusOk> cluster_status(Admin& admin) {
  v1::Request request;
  request.mutable_cluster_status();
  return fetch<v1::ClusterStatusOk>(admin, std::move(request), &v1::Reply::cluster_status_ok);
}

Result<v1::ClusterStatusOk> shard_status(Admin& admin) {
  v1::Request request;
  request.mutable_shard_status();
  return fetch<v1::ClusterStatusOk>(admin, std::move(request), &v1::Reply::cluster_status_ok);
}

Result<v1::ClusterChangeOk> change_cluster(Admin& admin, const v1::ClusterChange& change) {
  v1::Request request;
  v1::ClusterChange& sent = *request.mutable_change_cluster() = change;
  // The router cannot parse invalid UTF-8. Escaping keeps valid ids intact and invalid ones
  // invalid.
  for (auto* ids : {sent.mutable_drain(), sent.mutable_cancel_drain(), sent.mutable_remove()}) {
    for (std::string& id : *ids) id = printable(id);
  }
  return fetch<v1::ClusterChangeOk>(admin, std::move(request), &v1::Reply::change_cluster_ok);
}

void add_node(v1::ClusterChange& change, const std::string& id, const std::string& endpoint) {
  v1::NodeMember& node = *change.add_add();
  node.set_id(printable(id));
  node.set_endpoint(printable(endpoint));
}

void add_move(v1::ClusterChange& change, std::uint32_t shard, const std::string& target) {
  v1::PlannedMove& move = *change.add_move();
  move.set_shard(shard);
  move.set_target(printable(target));
}

Result<std::vector<v1::GarbageDescription>> collect_garbage(Admin& admin,
                                                            v1::CollectGarbage::Action action,
                                                            const std::string& queue) {
  v1::Request request;
  request.mutable_collect_garbage()->set_action(action);
  request.mutable_collect_garbage()->set_queue(queue);
  return fetch<std::vector<v1::GarbageDescription>>(
      admin, std::move(request), [](const v1::Reply& reply) {
        const auto& nodes = reply.collect_garbage_ok().nodes();
        return std::vector(nodes.begin(), nodes.end());
      });
}

Result<v1::ListSegmentsOk> list_all_segments(Admin& admin, const std::string& queue) {
  v1::Request request;
  v1::ListSegments& list = *request.mutable_list_segments();
  list.set_queue(queue);
  for (v1::ListSegmentsOk all;;) {
    const Result<v1::Reply> reply = call(admin, request);
    if (!reply) return reply.error();
    v1::ListSegmentsOk page = reply->list_segments_ok();
    // Keep the latest page's node and flags.
    all.mutable_segments()->MergeFrom(page.segments());
    page.mutable_segments()->Swap(all.mutable_segments());
    all = std::move(page);
    if (!all.more() || all.segments().empty()) return all;
    list.set_after(all.segments().rbegin()->first());
    list.set_priority(all.segments().rbegin()->priority());
  }
}

}  // namespace segue::client
