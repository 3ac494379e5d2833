#include "router/delivery/settle_confirms.h"

#include <fmt/format.h>

#include "router/base/errors.h"

namespace segue::router {

SettleConfirms::JoinPtr SettleConfirms::begin(SessionId session, std::uint64_t confirm_id) {
  auto join = std::make_shared<Join>();
  join->session = session;
  join->confirm_id = confirm_id;
  return join;
}

std::uint64_t SettleConfirms::add(const JoinPtr& join, const ShardRoute& route,
                                  ConsumerId consumer) {
  const std::uint64_t id = next_id_++;
  ++join->pending;
  ++pending_by_session_[join->session];
  pending_.emplace(id, PendingPart{&route, consumer, join});
  return id;
}

void SettleConfirms::reply_if_complete(Join& join) {
  if (join.pending > 0) return;
  Session* session = sessions_.find(join.session);
  if (session == nullptr) return;
  v1::RouterFrame frame;
  frame.mutable_settle_ok()->set_confirm_id(join.confirm_id);
  if (join.error.has_value()) *frame.mutable_settle_ok()->mutable_error() = *join.error;
  session->send(frame);
}

std::uint64_t SettleConfirms::postpone(const JoinPtr& join, const ShardRoute& route,
                                       ConsumerId consumer, TimePoint deadline) {
  const std::uint64_t id = add(join, route, consumer);
  pending_.at(id).is_postponed = true;
  deadlines_.emplace_back(deadline, id);
  return id;
}

SettleConfirms::JoinPtr SettleConfirms::resume(std::uint64_t id) {
  const auto part = pending_.find(id);
  return part == pending_.end() ? nullptr : remove_part(part);
}

void SettleConfirms::on_tick(TimePoint now) {
  for (; !deadlines_.empty() && deadlines_.front().first <= now; deadlines_.pop_front()) {
    const auto part = pending_.find(deadlines_.front().second);
    if (part == pending_.end()) continue;
    const v1::Error error = make_error(
        Code::kShardUnavailable, "",
        fmt::format("the settle is not confirmed yet, so the messages may be redelivered: {}",
                    part->second.route->problem()));
    close_part(part, &error);
  }
}

SettleConfirms::JoinPtr SettleConfirms::remove_part(
    std::map<std::uint64_t, PendingPart>::iterator part) {
  JoinPtr join = std::move(part->second.join);
  pending_.erase(part);
  const auto count = pending_by_session_.find(join->session);
  if (count != pending_by_session_.end() && --count->second == 0) pending_by_session_.erase(count);
  --join->pending;
  return join;
}

void SettleConfirms::close_part(std::map<std::uint64_t, PendingPart>::iterator part,
                                const v1::Error* error) {
  const JoinPtr join = remove_part(part);
  if (error != nullptr && !join->error.has_value()) join->error = *error;
  reply_if_complete(*join);
}

void SettleConfirms::on_settle_ok(const Node& node, const v1::SettleOk& settle_ok) {
  const auto part = pending_.find(settle_ok.confirm_id());
  if (part == pending_.end() || part->second.route->node != &node) return;
  close_part(part, settle_ok.has_error() ? &settle_ok.error() : nullptr);
}

void SettleConfirms::on_lost(const RouteFilter& lost) {
  for (auto part = pending_.begin(); part != pending_.end();) {
    const auto current = part++;
    const ShardRoute& route = *current->second.route;
    if (!lost(route) || current->second.is_postponed) continue;
    const v1::Error error = make_error(
        Code::kShardUnavailable, "",
        fmt::format("node {} {} before it confirmed the settle; the messages may be redelivered",
                    route.node_id, route.node->up ? "lost the consumer" : "disconnected"));
    close_part(current, &error);
  }
}

void SettleConfirms::on_consumer_gone(ConsumerId consumer, const v1::Error* error) {
  for (auto part = pending_.begin(); part != pending_.end();) {
    const auto current = part++;
    if (current->second.consumer == consumer) close_part(current, error);
  }
}

void SettleConfirms::end_session(SessionId session) {
  if (!pending_by_session_.contains(session)) return;
  std::erase_if(pending_, [&](const auto& part) { return part.second.join->session == session; });
  pending_by_session_.erase(session);
}

std::size_t SettleConfirms::pending_count(SessionId session) const {
  const auto found = pending_by_session_.find(session);
  return found == pending_by_session_.end() ? 0 : found->second;
}

}  // namespace segue::router
