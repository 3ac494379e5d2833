#include <map>

#include "common/json/objects/cluster_json.h"
#include "common/json/reader/json_members.h"
#include "router/api/listing.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

// ---- shards and moves

template <bool kOnlyMoving>
Reply list_shards(Call& call) {
  const Result<v1::ClusterStatusOk> status = shard_status(call);
  SEGUE_RETURN_IF_ERROR(status.status());
  return list(call, [&](const AddRow& add) {
    for (const v1::ShardDescription& shard : status->shards()) {
      if (kOnlyMoving && !shard.placement().has_move()) continue;
      SEGUE_RETURN_IF_ERROR(add(shard.node(), shard_json(shard)));
    }
    return Status();
  });
}

/// Converts a shard number. One that does not fit stays invalid.
std::uint32_t shard_number(std::uint64_t number) {
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(number, UINT32_MAX));
}

Reply post_move(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  members.only({"shard", "target", "rebalance", "bytes_per_second", "dry_run"});
  v1::Request request;
  v1::ClusterChange& wanted = *request.mutable_change_cluster();
  wanted.set_rebalance(members.boolean("rebalance", false));
  wanted.set_dry_run(members.boolean("dry_run", false));
  if (const auto rate = members.limit("bytes_per_second")) wanted.set_bytes_per_second(*rate);
  if (const auto shard = members.limit("shard")) {
    v1::PlannedMove& move = *wanted.add_move();
    move.set_shard(shard_number(*shard));
    move.set_target(members.text("target"));
  }
  SEGUE_RETURN_IF_ERROR(members.status());
  if (wanted.rebalance() != wanted.move().empty()) {
    return bad_request("specify either shard and target, or rebalance");
  }
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  const v1::ClusterChangeOk& plan = reply.change_cluster_ok();
  JsonWriter json;
  json.begin_object().key("moves").raw(json_array(plan.moves(), planned_move_json));
  return ok(json.key("loads").raw(json_array(plan.loads(), planned_load_json)).end_object());
}

Reply put_shards(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  members.only({"count"});
  const std::uint64_t count = members.limit("count").value_or(0);
  SEGUE_RETURN_IF_ERROR(members.status());
  if (count == 0)
    return bad_request("specify count, the number of shards that the cluster will have");
  v1::Request request;
  request.mutable_change_cluster()->set_shard_count(shard_number(count));
  return change(call, request);
}

Reply cancel_move(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(shard, parse_number("the shard", call["shard"]));
  v1::Request request;
  request.mutable_change_cluster()->add_cancel_move(shard_number(shard));
  return change(call, request);
}

Reply release_shard(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(shard, parse_number("the shard", call["shard"]));
  v1::Request request;
  request.mutable_change_cluster()->add_release(shard_number(shard));
  return change(call, request);
}

// ---- segments and garbage collection

Reply list_segments(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(after, call.number("after", 0));
  SEGUE_ASSIGN_OR_RETURN(priority, call.number("priority", 0));
  v1::Request request;
  request.mutable_list_segments()->set_queue(call["queue"]);
  request.mutable_list_segments()->set_after(after);
  request.mutable_list_segments()->set_priority(
      static_cast<std::uint32_t>(std::min<std::uint64_t>(priority, 256)));
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  return http::Response{200, segments_json(reply.list_segments_ok())};
}

/// Performs an action, and returns the state of garbage collection on each node concerned.
Reply collect_garbage(Call& call, v1::CollectGarbage::Action action) {
  // An empty name would select all queues.
  if (call.has("queue") && call["queue"].empty()) return no_such_object("queue", "");
  v1::Request request;
  request.mutable_collect_garbage()->set_action(action);
  request.mutable_collect_garbage()->set_queue(call["queue"]);
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  return list(call, [&](const AddRow& add) {
    for (const v1::GarbageDescription& gc : reply.collect_garbage_ok().nodes()) {
      SEGUE_RETURN_IF_ERROR(add(gc.node(), garbage_json(gc)));
    }
    return Status();
  });
}

Reply get_garbage(Call& call) {
  return collect_garbage(call, v1::CollectGarbage::ACTION_STATUS);
}

Reply post_garbage(Call& call) {
  static const std::map<std::string, v1::CollectGarbage::Action> kActions = {
      {"run", v1::CollectGarbage::ACTION_RUN},
      {"pause", v1::CollectGarbage::ACTION_PAUSE},
      {"resume", v1::CollectGarbage::ACTION_RESUME}};
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  const auto action = kActions.find(Members(body, "body").text("action"));
  if (action == kActions.end()) return bad_request("action must be 'run', 'pause' or 'resume'");
  return collect_garbage(call, action->second);
}

}  // namespace

Result<v1::ClusterStatusOk> shard_status(Call& call) {
  if (!has_role(call.session.account(), kMonitoringTag)) return cluster_status(call);
  v1::Request request;
  request.mutable_shard_status();
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  return std::move(*reply.mutable_cluster_status_ok());
}

Routes storage_routes() {
  return {{"GET", "shards", list_shards<false>},
          {"PUT", "shards", put_shards},
          {"DELETE", "shards/{shard}/pin", release_shard},
          {"GET", "moves", list_shards<true>},
          {"POST", "moves", post_move},
          {"DELETE", "moves/{shard}", cancel_move},
          {"GET", "queues/{vhost}/{queue}/segments", list_segments},
          {"GET", "gc", get_garbage},
          {"POST", "gc", post_garbage},
          {"POST", "queues/{vhost}/{queue}/gc", post_garbage}};
}

}  // namespace segue::router::api
