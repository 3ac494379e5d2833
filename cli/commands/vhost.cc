#include <fmt/format.h>

#include <map>
#include <optional>
#include <string>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/outcome.h"
#include "cli/terminal/table_output.h"
#include "client/operator_calls.h"
#include "common/catalog/limits.h"
#include "common/json/objects/object_json.h"
#include "common/rules/queue_arguments.h"

namespace segue::cli {

namespace {

/// Returns all virtual hosts, or only the one called `name`. Unlike each_vhost(), includes their
/// sizes, and those that are being deleted.
client::Result<std::vector<v1::VhostDescription>> list_vhosts(client::Connection& connection,
                                                              const OnlyName& name = {}) {
  v1::Request request;
  v1::ListVhosts& list = *request.mutable_list_vhosts();
  if (name) list.set_name(*name);
  for (std::vector<v1::VhostDescription> all;; list.set_after(all.back().definition().name())) {
    const auto reply = call(connection.admin(), request);
    if (!reply) return reply.error();
    const v1::ListVhostsOk& page = reply->list_vhosts_ok();
    all.insert(all.end(), page.vhosts().begin(), page.vhosts().end());
    if (!page.more() || page.vhosts().empty()) return all;
  }
}

constexpr std::uint64_t kMaxVhostLimit = std::uint64_t{1} << 62;

/// Base class of the `segue vhost` commands. They always connect to the virtual host "/", because
/// the configured one may be the one being created or deleted.
class VhostCommand : public SessionCommand {
 public:
  int run(Console& console) override {
    session_options_.vhost.emplace("/");
    return SessionCommand::run(console);
  }
};

class VhostCreate final : public VhostCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"NAME", "the virtual host's name"});
    options.number(limits_["max_queues"],
                   {"max-queues", 0, "N", "maximum number of queues and partitions"}, 0,
                   kMaxVhostLimit);
    options.number(limits_["max_exchanges"],
                   {"max-exchanges", 0, "N", "maximum number of exchanges"}, 0, kMaxVhostLimit);
    options.number(limits_["max_bindings"], {"max-bindings", 0, "N", "maximum number of bindings"},
                   0, kMaxVhostLimit);
    options.number(limits_["max_sessions"],
                   {"max-sessions", 0, "N", "maximum number of sessions per router"}, 0,
                   kMaxVhostLimit);
    options.size(limits_["max_bytes"],
                 {"max-bytes", 0, "SIZE",
                  "approximate limit on messages, queue files and stream positions, e.g. 1GiB"},
                 0, kMaxVhostLimit);
    options.choice(queue_type_,
                   {"default-queue-type", 0, "TYPE",
                    "classic or quorum, for durable queues that are declared without a type"},
                   {"classic", "quorum"});
    options.flag(update_,
                 {"update", 0, "",
                  "replace the limits of an existing virtual host; omitted limits are removed"});
    declare_json(options, "print the outcome as JSON");
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto before = list_vhosts(connection, name_);
    if (!before)
      return report(console, fmt::format("look up virtual host '{}'", name_), before.error());
    v1::Request request;
    request.mutable_vhost_declare()->set_update(update_);
    v1::VhostDefinition& vhost = *request.mutable_vhost_declare()->mutable_vhost();
    vhost.set_name(name_);
    for (const auto& limit : kVhostLimits) limit.set(vhost, limits_[limit.name]);
    if (!queue_type_.empty()) set_default_queue_type(vhost, queue_type_);
    if (const auto reply = call(connection.admin(), request); !reply)
      return report(console, fmt::format("create virtual host '{}'", name_), reply.error());
    const auto is_equal = [&](const v1::VhostDefinition& old) {
      return vhost_limits_json(old) == vhost_limits_json(vhost) &&
             (queue_type_.empty() || default_queue_type(old) == queue_type_);
    };
    print_outcome(console, json_, "virtual host", name_,
                  before->empty()                          ? "created"
                  : is_equal(before->front().definition()) ? "unchanged"
                                                           : "changed");
    return kExitOk;
  }

 private:
  std::string name_;
  std::map<std::string, std::optional<std::uint64_t>> limits_;  // by their names in kVhostLimits
  std::string queue_type_;
  bool update_ = false;
};

class VhostDelete final : public VhostCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"NAME", "the virtual host's name"});
    declare_json(options, "print the outcome as JSON");
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto before = list_vhosts(connection, name_);
    if (!before)
      return report(console, fmt::format("look up virtual host '{}'", name_), before.error());
    v1::Request request;
    request.mutable_vhost_delete()->set_name(name_);
    const auto status = call(connection.admin(), request);
    if (!status)
      return report(console, fmt::format("delete virtual host '{}'", name_), status.error());
    print_outcome(console, json_, "virtual host", name_, before->empty() ? "absent" : "deleted");
    return kExitOk;
  }

 private:
  std::string name_;
};

std::string limit_text(bool is_set, std::uint64_t value) {
  return is_set ? grouped(value) : "-";
}

/// Adds the members that the HTTP API lacks, because it does not wait for the nodes.
std::string vhost_usage_json(const v1::VhostDescription& vhost) {
  JsonWriter json = extend_object(vhost_json(vhost));
  json.field("closing", vhost.definition().closing()).field("message_bytes", vhost.bytes());
  return json.field("stored_bytes", vhost.stored_bytes()).end_object().take();
}

class VhostShow final : public VhostCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"NAME", "the virtual host's name"});
    declare_json(options, "print a JSON object");
  }

  int run_with(Console& console, client::Connection& connection) override {
    auto found = list_vhosts(connection, name_);
    if (found && found->empty())
      found = client::Error{
          client::ErrorCode::kNotFound, {}, "it does not exist; see `segue vhost list`"};
    if (!found) return report(console, fmt::format("show virtual host '{}'", name_), found.error());
    const v1::VhostDescription& vhost = found->front();
    const v1::VhostDefinition& limits = vhost.definition();
    if (json_) {
      console.write(vhost_usage_json(vhost) + "\n");
      return kExitOk;
    }
    Table table({{"virtual host"}, {printable(name_)}});
    table.add({"state", limits.closing() ? "closing" : "open"});
    table.add({"queues", grouped(vhost.queues())});
    table.add({"max queues", limit_text(limits.has_max_queues(), limits.max_queues())});
    table.add({"exchanges", grouped(vhost.exchanges())});
    table.add({"max exchanges", limit_text(limits.has_max_exchanges(), limits.max_exchanges())});
    table.add({"bindings", grouped(vhost.bindings())});
    table.add({"max bindings", limit_text(limits.has_max_bindings(), limits.max_bindings())});
    table.add({"sessions at this router", grouped(vhost.sessions())});
    table.add({"max sessions", limit_text(limits.has_max_sessions(), limits.max_sessions())});
    table.add({"bodies", human_bytes(vhost.bytes())});
    table.add({"stored bytes", grouped(vhost.stored_bytes())});
    table.add({"max bytes", limit_text(limits.has_max_bytes(), limits.max_bytes())});
    table.add({"default queue type", std::string(default_queue_type(limits))});
    console.write(table.text());
    return kExitOk;
  }

 private:
  std::string name_;
};

class VhostList final : public VhostCommand {
 protected:
  void declare_options(OptionTable& options) override {
    declare_json(options, "print a JSON array");
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto vhosts = list_vhosts(connection);
    if (!vhosts) return report(console, "list the virtual hosts", vhosts.error());
    if (json_) {
      console.write(json_array(*vhosts, vhost_usage_json) + "\n");
      return kExitOk;
    }
    constexpr auto kRight = Table::Align::kRight;
    Table table({{"VHOST"},
                 {"STATE"},
                 {"QUEUES", kRight},
                 {"MAX QUEUES", kRight},
                 {"SESSIONS", kRight},
                 {"MAX SESSIONS", kRight},
                 {"BYTES", kRight},
                 {"MAX BYTES", kRight}});
    for (const v1::VhostDescription& vhost : *vhosts) {
      const v1::VhostDefinition& limits = vhost.definition();
      table.add(
          {limits.name(), limits.closing() ? "closing" : "open", grouped(vhost.queues()),
           limit_text(limits.has_max_queues(), limits.max_queues()), grouped(vhost.sessions()),
           limit_text(limits.has_max_sessions(), limits.max_sessions()),
           grouped(vhost.stored_bytes()), limit_text(limits.has_max_bytes(), limits.max_bytes())});
    }
    console.write(table.text());
    return kExitOk;
  }
};

}  // namespace

std::vector<CommandEntry> vhost_commands() {
  return {
      {"vhost create", "create a virtual host (a separate namespace)",
       "Creating an existing virtual host with the same limits changes nothing. Other commands "
       "select a virtual host with --vhost, SEGUE_VHOST or the configuration file. The default "
       "is '/', which always exists. The vhost commands themselves ignore --vhost.\n\n"
       "Examples:\n"
       "  segue vhost create shop --max-queues 1000 --max-bytes 1GiB\n"
       "  segue vhost create shop --update --max-queues 2000\n"
       "  segue queue declare orders --vhost shop\n",
       make_command<VhostCreate>},
      {"vhost list", "list the virtual hosts",
       "STATE is \"closing\" while a virtual host is being deleted. SESSIONS counts only the "
       "connected router's sessions.\n\n"
       "Example:\n"
       "  segue vhost list --json\n",
       make_command<VhostList>},
      {"vhost show", "show a virtual host's usage and limits",
       "'-' means unlimited. To list the queues, use `segue queue list --vhost NAME`.\n\n"
       "Example:\n"
       "  segue vhost show shop\n",
       make_command<VhostShow>},
      {"vhost delete", "delete a virtual host and its contents",
       "Closes the virtual host's connections immediately, then deletes its queues, messages, "
       "exchanges, bindings and policies. Deletion continues even if this command or a node is "
       "interrupted. Until it completes, `segue vhost list` shows the state \"closing\" and the "
       "name cannot be reused. Deleting an unknown virtual host succeeds and prints \"absent\".\n\n"
       "Example:\n"
       "  segue vhost delete shop\n",
       make_command<VhostDelete>},
  };
}

}  // namespace segue::cli
