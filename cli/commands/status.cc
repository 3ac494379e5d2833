#include <chrono>
#include <future>
#include <optional>

#include "cli/admin/attention_report.h"
#include "cli/admin/client_balance.h"
#include "cli/admin/cluster_report.h"
#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "client/operator_calls.h"
#include "common/json/objects/monitoring_json.h"
#include "common/monitoring/cluster_health.h"

namespace segue::cli {

namespace {

constexpr const char* kStatusDescription =
    "Shows the cluster as seen by the connected router. Suitable as a health check: exits with 0 "
    "if all routers, nodes and shards are available, 1 if any is down, a node blocks publishes, "
    "a router is cut off from a node or a message has waited 30 s for a router's memory, and 69 if "
    "no router is reachable. A replicated cluster also gives 1 while a shard is under-replicated "
    "or a node reports a problem with etcd or with the start of replication, so 0 means that it is "
    "safe to "
    "restart a node.\n\n"
    "Also lists the ten queues that most need attention, with the cause, in all virtual hosts that "
    "you may see. They do not affect the exit code.\n\n"
    "LOAD is the share of about the last 15 seconds in which a node has been busy. If the load is "
    "uneven, a hint says what the cluster will do or what you can do.\n\n"
    "Counts come from each node's latest heartbeat (timeouts.link_heartbeat), and their age is "
    "shown if a heartbeat is overdue. Use `segue queue list` for current counts. A killed node is "
    "DOWN immediately; a machine or network failure is detected after two heartbeats.\n\n"
    "--member checks one process, for example in a container health check. A node is up if it is "
    "connected to the router, even while it blocks publishes. A router is up if it is the one that "
    "this command connects to.\n\n"
    "Examples:\n"
    "  segue status\n"
    "  segue status --shards\n"
    "  segue status --member n1\n"
    "  segue status --json | jq '.nodes[] | select(.running | not) | .name'\n";

class StatusCommand final : public DiagnosticCommand {
 protected:
  void declare_options(OptionTable& options) override {
    declare_json(options, "print JSON of the whole cluster, shards included");
    options.text(member_, {"member", 'm', "ID", "check only this router or node"});
    options.flag(shards_, {"shards", 0, "", "list the shards too"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    auto cluster = cluster_status(connection.admin());
    if (!cluster) return report(console, "get the cluster status", cluster.error());
    if (member_) return report_member(console, *cluster);
    auto pending = request_attention(connection.admin(), *cluster);
    add_details(connection.admin(), *cluster);
    const client::Result<v1::Reply> attention = pending.get();
    if (json_) {
      const std::string line = cluster_json(*cluster);
      JsonWriter json = extend_object(std::string_view(line).substr(0, line.size() - 1));
      json.key("attention")
          .raw(attention ? attention_json(attention->list_attention_ok()) : "null");
      console.write(json.end_object().take() + "\n");
    } else {
      console.write(cluster_text(*cluster, shards_) + client_balance_hint(connection, *cluster) +
                    "\n" +
                    (attention ? attention_text(attention->list_attention_ok())
                               : "Queues that need attention: unknown; try again in a moment\n"));
    }
    return healthy(*cluster) && !degraded(*cluster) ? kExitOk : kExitRefused;
  }

 private:
  // A slow node must not delay a health check. After a timeout, the router finishes its scan and
  // keeps the result for the next call.
  static std::future<client::Result<v1::Reply>> request_attention(
      client::Admin& admin, const v1::ClusterStatusOk& cluster) {
    // A router without a catalog would close the session, and so cancel the other requests.
    if (cluster.catalog_index() == 0) {
      std::promise<client::Result<v1::Reply>> refusal;
      refusal.set_value(client::Error{client::ErrorCode::kCatalogUnavailable, {}, {}});
      return refusal.get_future();
    }
    admin.set_timeout(std::chrono::seconds(1));
    v1::Request request;
    request.mutable_list_attention()->set_limit(10);
    return call_async(admin, std::move(request));
  }

  // Only a node knows that it cannot serve one of its shards, and only a router knows when its
  // certificate expires. The connected router's view stands if the user may not ask the others, or
  // if one of them is slow.
  static void add_details(client::Admin& admin, v1::ClusterStatusOk& cluster) {
    admin.set_timeout(std::chrono::milliseconds(500));
    v1::Request request;
    request.mutable_cluster_status()->set_all_routers(true);
    auto pending = call_async(admin, std::move(request));
    auto detailed = shard_status(admin);
    if (detailed) {
      cluster.mutable_shards()->Swap(detailed->mutable_shards());
      cluster.set_balance_advice(detailed->balance_advice());
    }
    const client::Result<v1::Reply> all = pending.get();
    if (!all) return;
    for (v1::RouterDescription& router : *cluster.mutable_routers()) {
      for (const v1::RouterDescription& reported : all->cluster_status_ok().routers()) {
        if (reported.id() == router.id()) router = reported;
      }
    }
  }

  int report_member(Console& console, const v1::ClusterStatusOk& cluster) const {
    const MemberHealth health = member_health(cluster, *member_);
    if (!health.known) return fail(console, health.text, kExitUsage);
    console.write(json_ ? cluster_json(cluster) : health.text + "\n");
    return health.up ? kExitOk : kExitRefused;
  }

  std::optional<std::string> member_;
  bool shards_ = false;
};

}  // namespace

CommandEntry status_command() {
  return {"status", "show the cluster: routers, nodes, shards", kStatusDescription,
          make_command<StatusCommand>};
}

}  // namespace segue::cli
