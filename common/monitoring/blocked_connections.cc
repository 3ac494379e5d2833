#include "common/monitoring/blocked_connections.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>

#include "common/base/utf8.h"
#include "common/json/writer/json_output.h"
#include "common/proto_helpers/throttle.h"
#include "common/text/number_format.h"

namespace segue {

namespace {

bool is_selected(const v1::SessionDescription& session, const BlockedConnections::Filter& filter) {
  const v1::Throttle& cause = session.throttle();
  const std::string_view node =
      cause.node().empty() ? BlockedConnections::Filter::kNoNode : std::string_view(cause.node());
  return is_blocking(cause) && session.unconfirmed() > 0 &&
         (!filter.vhost || *filter.vhost == session.vhost()) &&
         (!filter.cause || *filter.cause == throttle_name(cause.reason())) &&
         (!filter.node || *filter.node == node);
}

auto by_vhost(const std::vector<v1::SessionDescription>& sessions) {
  return sessions | std::views::chunk_by([](const auto& one, const auto& next) {
           return one.vhost() == next.vhost();
         });
}

std::uint64_t waiting_messages(const auto& sessions) {
  std::uint64_t sum = 0;
  for (const v1::SessionDescription& session : sessions) sum += session.unconfirmed();
  return sum;
}

}  // namespace

std::vector<std::string> BlockedConnections::causes() {
  std::vector<std::string> names;
  const google::protobuf::EnumDescriptor& reasons = *v1::ThrottleReason_descriptor();
  for (int i = 0; i < reasons.value_count(); ++i) {
    const auto reason = static_cast<v1::ThrottleReason>(reasons.value(i)->number());
    if (is_blocking(make_throttle(reason))) names.push_back(throttle_name(reason));
  }
  return names;
}

Result<BlockedConnections> BlockedConnections::find(RequestSender& session, const Filter& filter) {
  BlockedConnections found;
  SEGUE_RETURN_IF_ERROR(each_session(session, {}, [&](const v1::SessionDescription& connection) {
    if (!is_selected(connection, filter)) return Status();
    if (connection.is_protected()) {
      ++found.refused;
    } else {
      found.closable.push_back(connection);
    }
    return Status();
  }));
  std::ranges::stable_sort(found.closable, {}, &v1::SessionDescription::vhost);
  return found;
}

std::string BlockedConnections::text() const {
  if (closable.empty() && refused == 0) return "No connection is blocked.";
  // A node may still store a message that it has already received, so the count is an upper bound.
  std::string out = closable.empty()
                        ? "No connection can be closed."
                        : fmt::format("Closing {} drops up to {}.",
                                      counted(closable.size(), "blocked connection"),
                                      counted(waiting_messages(closable), "waiting message"));
  for (const auto sessions : by_vhost(closable)) {
    out += fmt::format("\nVirtual host '{}': {}", printable(sessions.front().vhost()),
                       counted(waiting_messages(sessions), "waiting message"));
    for (const v1::SessionDescription& session : sessions) {
      out += printable(fmt::format("  {} {}: {}, {}",
                                   short_connection_id(session.router(), session.id()),
                                   client_text(session), counted(session.unconfirmed(), "message"),
                                   throttle_summary(session.throttle())))
                 .insert(0, "\n");
    }
  }
  if (refused > 0) {
    out += fmt::format("\nOnly an administrator may close the {} of other users.",
                       counted(refused, "blocked connection"));
  }
  return out;
}

std::string BlockedConnections::json() const {
  JsonWriter writer;
  writer.begin_object().field("messages", waiting_messages(closable));
  writer.field("refused", std::uint64_t{refused}).key("vhosts").begin_array();
  for (const auto sessions : by_vhost(closable)) {
    writer.begin_object().field("vhost", sessions.front().vhost());
    writer.field("messages", waiting_messages(sessions)).key("connections").begin_array();
    for (const v1::SessionDescription& session : sessions) {
      writer.begin_object().field("name", std::to_string(session.id()));
      writer.field("user", session.user()).field("messages", session.unconfirmed());
      writer.field("throttle_reason", throttle_name(session.throttle().reason()));
      writer.field("throttle_node", session.throttle().node()).end_object();
    }
    writer.end_array().end_object();
  }
  return writer.end_array().field("text", text()).end_object().take();
}

}  // namespace segue
