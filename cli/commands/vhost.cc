#include <memory>
#include <optional>
#include <string>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/outcome.h"
#include "cli/terminal/table_output.h"
#include "common/text/json_output.h"

namespace segue::cli {

namespace {

/// The one of the name; nothing if there is none.
client::Result<std::optional<client::VhostDescription>> find_vhost(client::Connection& connection,
                                                                   const std::string& name) {
  const auto vhosts = connection.admin().list_all_vhosts();
  if (!vhosts) return vhosts.error();
  for (const client::VhostDescription& vhost : *vhosts) {
    if (vhost.name == name) return std::optional(vhost);
  }
  return std::optional<client::VhostDescription>();
}

constexpr std::uint64_t kMost = std::uint64_t{1} << 62;

/// Whatever virtual host is the usual one may be the one that is to be made, or to be deleted.
class VhostCommand : public SessionCommand {
 public:
  int run(Console& console) override {
    session_options_.vhost.emplace("/");
    return SessionCommand::run(console);
  }
};

class VhostCreate final : public VhostCommand {
 protected:
  void declare_own(OptionTable& options) override {
    options.positional(name_, {"NAME", "the virtual host's name"});
    options.number(settings_.max_queues, {"max-queues", 0, "N", "queues that it may have"}, 0,
                   kMost);
    options.number(settings_.max_sessions,
                   {"max-sessions", 0, "N", "sessions that it may have at each router"}, 0, kMost);
    options.number(settings_.max_bytes,
                   {"max-bytes", 0, "N", "bytes of bodies that its queues may have, about"}, 0,
                   kMost);
    options.flag(settings_.update, {"update", 0, "",
                                    "change the limits of one that exists to these; those left "
                                    "out are taken away"});
    options.flag(json_, {"json", 0, "", "print what became of it as a JSON object"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto before = find_vhost(connection, name_);
    if (!before) return report(console, "look for virtual host '" + name_ + "'", before.error());
    const auto status = connection.admin().declare_vhost(name_, settings_);
    if (!status) return report(console, "create virtual host '" + name_ + "'", status.error());
    const bool equal = *before && (*before)->max_queues == settings_.max_queues &&
                       (*before)->max_sessions == settings_.max_sessions &&
                       (*before)->max_bytes == settings_.max_bytes;
    tell_outcome(console, json_, "virtual host", name_,
                 !*before ? "created" : (equal ? "unchanged" : "changed"));
    return kExitOk;
  }

 private:
  bool json_ = false;
  std::string name_;
  client::VhostOptions settings_;
};

class VhostDelete final : public VhostCommand {
 protected:
  void declare_own(OptionTable& options) override {
    options.positional(name_, {"NAME", "the virtual host's name"});
    options.flag(json_, {"json", 0, "", "print what became of it as a JSON object"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto before = find_vhost(connection, name_);
    if (!before) return report(console, "look for virtual host '" + name_ + "'", before.error());
    const auto status = connection.admin().delete_vhost(name_);
    if (!status) return report(console, "delete virtual host '" + name_ + "'", status.error());
    tell_outcome(console, json_, "virtual host", name_, *before ? "deleted" : "absent");
    return kExitOk;
  }

 private:
  bool json_ = false;
  std::string name_;
};

std::string limit(const std::optional<std::uint64_t>& value) {
  return value ? grouped(*value) : "-";
}

void write(JsonWriter& json, const client::VhostDescription& vhost) {
  json.begin_object().field("name", vhost.name).field("closing", vhost.closing);
  json.field("queues", vhost.queues);
  json.field("sessions", vhost.sessions).field("bytes", vhost.bytes);
  if (vhost.max_queues) json.field("max_queues", *vhost.max_queues);
  if (vhost.max_sessions) json.field("max_sessions", *vhost.max_sessions);
  if (vhost.max_bytes) json.field("max_bytes", *vhost.max_bytes);
  json.end_object();
}

class VhostShow final : public VhostCommand {
 protected:
  void declare_own(OptionTable& options) override {
    options.positional(name_, {"NAME", "the virtual host's name"});
    options.flag(json_, {"json", 0, "", "print a JSON object"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto vhost = find_vhost(connection, name_);
    if (!vhost) return report(console, "show virtual host '" + name_ + "'", vhost.error());
    if (!*vhost) {
      client::Error missing;
      missing.code = client::ErrorCode::kNotFound;
      missing.text = "there is none of this name; see `segue vhost list`";
      return report(console, "show virtual host '" + name_ + "'", missing);
    }
    if (json_) {
      JsonWriter json;
      write(json, **vhost);
      console.write(json.take() + "\n");
      return kExitOk;
    }
    Table table({{"virtual host"}, {printable(name_)}});
    table.add({"state", (*vhost)->closing ? "closing" : "open"});
    table.add({"queues", grouped((*vhost)->queues)});
    table.add({"max queues", limit((*vhost)->max_queues)});
    table.add({"sessions at this router", grouped((*vhost)->sessions)});
    table.add({"max sessions", limit((*vhost)->max_sessions)});
    table.add({"bodies", human_bytes((*vhost)->bytes)});
    table.add({"max bytes", limit((*vhost)->max_bytes)});
    console.write(table.text());
    return kExitOk;
  }

 private:
  std::string name_;
  bool json_ = false;
};

class VhostList final : public VhostCommand {
 protected:
  void declare_own(OptionTable& options) override {
    options.flag(json_, {"json", 0, "", "print a JSON array"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto vhosts = connection.admin().list_all_vhosts();
    if (!vhosts) return report(console, "list the virtual hosts", vhosts.error());
    if (json_) {
      JsonWriter json;
      json.begin_array();
      for (const client::VhostDescription& vhost : *vhosts) write(json, vhost);
      console.write(json.end_array().take() + "\n");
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
    for (const client::VhostDescription& vhost : *vhosts) {
      table.add({vhost.name, vhost.closing ? "closing" : "open", grouped(vhost.queues),
                 limit(vhost.max_queues), grouped(vhost.sessions), limit(vhost.max_sessions),
                 grouped(vhost.bytes), limit(vhost.max_bytes)});
    }
    console.write(table.text());
    return kExitOk;
  }

 private:
  bool json_ = false;
};

}  // namespace

CommandEntry vhost_create_command() {
  return {"vhost create", "make a virtual host: a space of names of its own",
          "A session is in one virtual host (--vhost, else SEGUE_VHOST, else the configuration\n"
          "file, else '/', which always exists). One that exists with the same limits stays as it\n"
          "is. Whether it was created, changed or is unchanged is told. These commands are in '/'\n"
          "themselves, whatever --vhost says.\n\nExamples:\n  segue "
          "vhost create shop --max-queues 1000 --max-bytes "
          "1000000000\n  segue vhost create shop --update --max-queues 2000\n"
          "  segue queue declare orders --vhost shop\n",
          [] { return std::make_unique<VhostCreate>(); }};
}

CommandEntry vhost_delete_command() {
  return {
      "vhost delete", "delete a virtual host with all that is in it",
      "At once its sessions are ended, and nothing can be made in it any more; then its queues\n"
      "with their messages, exchanges, bindings and policies go, and it is gone. When this\n"
      "command, or a node, ends before that, the deletion goes on all the same: vhost list\n"
      "shows it as closing until then, and its name cannot be used. One that is not there is\n"
      "told as absent and is no failure.\n\n"
      "Example:\n  segue vhost delete shop\n",
      [] { return std::make_unique<VhostDelete>(); }};
}

CommandEntry vhost_show_command() {
  return {"vhost show", "show a virtual host: what is in it, and its limits",
          "A limit that it does not have is shown as '-'. Its queues: segue queue list --vhost "
          "NAME.\n\nExample:\n  segue vhost show shop\n",
          [] { return std::make_unique<VhostShow>(); }};
}

CommandEntry vhost_list_command() {
  return {"vhost list", "list the virtual hosts",
          "STATE is closing while one is being deleted. Sessions are those at the router that\n"
          "answers.\n\nExample:\n"
          "  segue vhost list --json\n",
          [] { return std::make_unique<VhostList>(); }};
}

}  // namespace segue::cli
