#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/outcome.h"
#include "cli/terminal/table_output.h"
#include "common/catalog/password.h"
#include "common/text/json_output.h"

namespace segue::cli {

namespace {

bool has(const std::vector<client::UserDescription>& users, const std::string& name) {
  return std::any_of(users.begin(), users.end(),
                     [&](const client::UserDescription& user) { return user.name == name; });
}

void tell_permission(Console& console, bool json, const std::string& user, const std::string& vhost,
                     const std::string& outcome) {
  if (!json) {
    console.write("permission of " + printable(user) + " in virtual host " + printable(vhost) +
                  ": " + outcome + "\n");
    return;
  }
  JsonWriter writer;
  writer.begin_object().field("permission", user).field("vhost", vhost);
  console.write(writer.field("outcome", outcome).end_object().take() + "\n");
}

/// What commands that make or change a user have in common.
class UserCommand : public SessionCommand {
 protected:
  void declare_user(OptionTable& options) {
    options.positional(name_, {"NAME", "the user's name"});
    options.text(password_from_,
                 {"set-password", 0, "FILE",
                  "give it the password in the first line of FILE; - is typed, or standard input"});
    options.flag(json_, {"json", 0, "", "print what became of it as a JSON object"});
  }
  /// Nothing when it cannot be read, which is told.
  std::optional<std::string> read_new_password(Console& console) const {
    auto password = read_password(console, password_from_);
    if (password) return *std::move(password);
    console.note("segue: " + password.status().message());
    return std::nullopt;
  }
  /// `password`: one that was made up here, and nobody else knows.
  void tell(Console& console, const std::string& outcome, const std::string& password) const {
    if (json_) {
      JsonWriter json;
      json.begin_object().field("user", name_).field("outcome", outcome);
      if (!password.empty()) json.field("password", password);
      console.write(json.end_object().take() + "\n");
      return;
    }
    tell_outcome(console, false, "user", name_, outcome);
    if (!password.empty()) console.write("password: " + password + "\n");
  }

  /// Makes or changes the user and tells so. A password that was made up and that nobody saw would
  /// lock the user out, and with the first user everybody: then all is as it was.
  int apply(Console& console, client::Connection& connection, const client::UserOptions& user,
            const std::string& made_up,
            const std::optional<client::UserDescription>& before) const {
    const char* const what = before ? "change" : "create";
    const auto status = connection.admin().set_user(name_, user);
    if (!status) {
      const int code = report(console, std::string(what) + " user '" + name_ + "'", status.error());
      if (!made_up.empty() && code != kExitRefused) {
        console.note("  if it was done all the same, the password is " + made_up);
      }
      return code;
    }
    tell(console, before ? "changed" : "created", made_up);
    if (made_up.empty() || console.flush()) return kExitOk;
    client::UserOptions back;
    if (before) {
      back.password_hash = before->password_hash;
      back.administrator = before->administrator;
    }
    const auto undone =
        before ? connection.admin().set_user(name_, back) : connection.admin().delete_user(name_);
    console.note(std::string("segue: the password cannot be written down") +
                 (undone ? ", so all is as it was before" : ""));
    return output_failed(console);
  }

  std::string name_;
  std::string password_from_;
  bool json_ = false;
};

class UserCreate final : public UserCommand {
 protected:
  void declare_own(OptionTable& options) override {
    declare_user(options);
    options.flag(administrator_, {"administrator", 0, "", "it may do everything, everywhere"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    std::string made_up;
    client::UserOptions user;
    user.administrator = administrator_;
    if (password_from_.empty()) {
      made_up = user.password = new_password();
    } else if (auto password = read_new_password(console)) {
      user.password = *std::move(password);
    } else {
      return kExitInputOutput;
    }
    const auto users = connection.admin().list_all_users();
    if (!users) return report(console, "look for user '" + name_ + "'", users.error());
    if (has(*users, name_)) {
      console.note("segue: there is a user '" + printable(name_) +
                   "' already; `segue user change` changes its password");
      return kExitRefused;
    }
    const int code = apply(console, connection, user, made_up, std::nullopt);
    if (code != kExitOk) return code;
    if (users->empty()) {
      console.note(
          "segue: this is the first user: from now on whoever connects to the cluster has to log "
          "in; sessions that there are go on");
    } else if (!administrator_) {
      console.note("segue: it may do nothing yet; see `segue permission set --help`");
    }
    return kExitOk;
  }

 private:
  bool administrator_ = false;
};

class UserChange final : public UserCommand {
 public:
  Status check(const OptionTable& options) override {
    if (new_password_ && !password_from_.empty()) {
      return Status(Code::kInvalidConfig, "--new-password and --set-password exclude each other");
    }
    if (new_password_ || !password_from_.empty() || options.given("administrator")) return {};
    return Status(Code::kInvalidConfig,
                  "say what to change: --new-password, --set-password or --administrator");
  }

 protected:
  void declare_own(OptionTable& options) override {
    declare_user(options);
    options.flag(new_password_, {"new-password", 0, "", "make up a password, and print it"});
    options.choice(administrator_,
                   {"administrator", 0, "yes|no", "whether it may do everything, everywhere"},
                   {"yes", "no"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto users = connection.admin().list_all_users();
    if (!users) return report(console, "look for user '" + name_ + "'", users.error());
    const auto before = std::find_if(users->begin(), users->end(),
                                     [&](const auto& user) { return user.name == name_; });
    if (before == users->end()) {
      console.note("segue: there is no user '" + printable(name_) +
                   "'; `segue user list` shows those that there are");
      return kExitRefused;
    }
    std::string made_up;
    client::UserOptions user;
    if (!administrator_.empty()) user.administrator = administrator_ == "yes";
    if (new_password_) made_up = user.password = new_password();
    if (!password_from_.empty()) {
      auto password = read_new_password(console);
      if (!password) return kExitInputOutput;
      user.password = *std::move(password);
    }
    return apply(console, connection, user, made_up, *before);
  }

 private:
  bool new_password_ = false;
  std::string administrator_;
};

class UserDelete final : public SessionCommand {
 protected:
  void declare_own(OptionTable& options) override {
    options.positional(name_, {"NAME", "the user's name"});
    options.flag(json_, {"json", 0, "", "print what became of it as a JSON object"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto users = connection.admin().list_all_users();
    if (!users) return report(console, "look for user '" + name_ + "'", users.error());
    const auto status = connection.admin().delete_user(name_);
    if (!status) return report(console, "delete user '" + name_ + "'", status.error());
    const bool existed = has(*users, name_);
    tell_outcome(console, json_, "user", name_, existed ? "deleted" : "absent");
    if (existed && users->size() == 1) {
      console.note(
          "segue: it was the last user: whoever reaches the cluster may do everything in it");
    }
    return kExitOk;
  }

 private:
  std::string name_;
  bool json_ = false;
};

class UserList final : public SessionCommand {
 protected:
  void declare_own(OptionTable& options) override {
    options.flag(json_, {"json", 0, "", "print a JSON array"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto users = connection.admin().list_all_users();
    if (!users) return report(console, "list the users", users.error());
    if (json_) {
      write_json(console, *users);
      return kExitOk;
    }
    Table table({{"USER"}, {"ADMINISTRATOR"}, {"VHOST"}, {"CONFIGURE"}, {"WRITE"}, {"READ"}});
    for (const client::UserDescription& user : *users) {
      const std::string administrator = user.administrator ? "yes" : "no";
      if (user.permissions.empty()) table.add({user.name, administrator, "-", "-", "-", "-"});
      for (const auto& [vhost, may] : user.permissions) {
        table.add({user.name, administrator, vhost, may.configure, may.write, may.read});
      }
    }
    console.write(table.text());
    if (users->empty()) {
      console.note("segue: there are no users: whoever reaches the cluster may do everything");
    }
    return kExitOk;
  }

 private:
  static void write_json(Console& console, const std::vector<client::UserDescription>& users) {
    JsonWriter json;
    json.begin_array();
    for (const client::UserDescription& user : users) {
      json.begin_object().field("name", user.name).field("administrator", user.administrator);
      json.key("permissions").begin_array();
      for (const auto& [vhost, may] : user.permissions) {
        json.begin_object().field("vhost", vhost).field("configure", may.configure);
        json.field("write", may.write).field("read", may.read).end_object();
      }
      json.end_array().end_object();
    }
    console.write(json.end_array().take() + "\n");
  }

  bool json_ = false;
};

class UserHash final : public Command {
 public:
  void declare(OptionTable& options) override {
    options.positional(path_, {"FILE", "its first line is the password (standard input)", false});
  }
  int run(Console& console) override {
    const auto password = read_password(console, path_.empty() ? "-" : path_);
    if (!password) {
      console.note("segue: " + password.status().message());
      return kExitInputOutput;
    }
    console.write(hash_password(*password) + "\n");
    return kExitOk;
  }

 private:
  std::string path_;
};

class PermissionSet final : public SessionCommand {
 public:
  Status check(const OptionTable& options) override {
    if (options.given("configure") || options.given("write") || options.given("read")) return {};
    return Status(Code::kInvalidConfig,
                  "say what the user may do: --configure, --write or --read with a pattern of "
                  "names, e.g. --read '.*'");
  }

 protected:
  void declare_own(OptionTable& options) override {
    options.positional(user_, {"USER", "the user's name"});
    options.text(may_.configure, {"configure", 0, "RE", "make and delete such queues, exchanges"});
    options.text(may_.write, {"write", 0, "RE", "publish to such exchanges and queues"});
    options.text(may_.read, {"read", 0, "RE", "consume such queues, bind to such exchanges"});
    options.flag(json_, {"json", 0, "", "print what became of it as a JSON object"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto status = connection.admin().set_permission(user_, may_);
    if (!status) return report(console, "set permissions of '" + user_ + "'", status.error());
    tell_permission(console, json_, user_, session_options_.home(), "set");
    return kExitOk;
  }

 private:
  std::string user_;
  client::Permission may_;
  bool json_ = false;
};

class PermissionDelete final : public SessionCommand {
 protected:
  void declare_own(OptionTable& options) override {
    options.positional(user_, {"USER", "the user's name"});
    options.flag(json_, {"json", 0, "", "print what became of it as a JSON object"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto users = connection.admin().list_all_users();
    if (!users) return report(console, "look for user '" + user_ + "'", users.error());
    const std::string vhost = session_options_.home();
    const bool existed = std::any_of(users->begin(), users->end(), [&](const auto& user) {
      return user.name == user_ && user.permissions.contains(vhost);
    });
    const auto status = connection.admin().delete_permission(user_);
    if (!status) return report(console, "take permissions of '" + user_ + "'", status.error());
    tell_permission(console, json_, user_, vhost, existed ? "deleted" : "absent");
    return kExitOk;
  }

 private:
  std::string user_;
  bool json_ = false;
};

constexpr const char* kAboutUsers =
    "A cluster without users takes whoever reaches it. From the first user on everybody has to "
    "log\n"
    "in (--user, --password-file), and may do what permissions say; administrators may do\n"
    "everything. Only a hash of a password is kept. Commands about users are for administrators.\n";

}  // namespace

CommandEntry user_create_command() {
  return {"user create", "make a user that may log in",
          std::string(kAboutUsers) +
              "\nThe first user has to be an administrator. Without --set-password a password is "
              "made up and\nprinted.\n\n"
              "Examples:\n"
              "  segue user create admin --administrator\n"
              "  segue user create shop --set-password shop.txt\n",
          [] { return std::make_unique<UserCreate>(); }};
}

CommandEntry user_change_command() {
  return {"user change", "change a user's password, or what it is",
          "Sessions that the user has go on.\n\n"
          "Examples:\n"
          "  segue user change shop --new-password\n"
          "  segue user change ann --administrator yes\n",
          [] { return std::make_unique<UserChange>(); }};
}

CommandEntry user_list_command(std::string path) {
  return {std::move(path), "list the users and what they may do",
          "A line for each virtual host that a user may be in, with patterns of names.\n\n"
          "Example:\n  segue user list --json\n",
          [] { return std::make_unique<UserList>(); }};
}

CommandEntry user_delete_command() {
  return {"user delete", "delete a user and its permissions",
          "Its sessions end at once. One that is not there is told as absent and is no failure. "
          "Once the\nlast user is gone nobody has to log in.\n\n"
          "Example:\n  segue user delete shop\n",
          [] { return std::make_unique<UserDelete>(); }};
}

CommandEntry user_hash_command() {
  return {"user hash", "print what a document of definitions has in the place of a password",
          "Nothing is sent anywhere. The hash is another one each time.\n\n"
          "Example:\n  segue user hash < password.txt\n",
          [] { return std::make_unique<UserHash>(); }};
}

CommandEntry permission_set_command() {
  return {"permission set", "say what a user may do in a virtual host",
          "Each is a regular expression, found anywhere in a name: ^ and $ bind it to the ends. "
          "What is\nnot given matches nothing; what was said before is replaced. The default "
          "exchange is called\namq.default. docs/semantics.md says what needs which permission.\n\n"
          "Examples:\n"
          "  segue permission set shop --configure '' --write '^orders$' --read '^receipts$'\n"
          "  segue permission set ann --vhost test --configure . --write . --read .\n",
          [] { return std::make_unique<PermissionSet>(); }};
}

CommandEntry permission_delete_command() {
  return {"permission delete", "keep a user out of a virtual host",
          "Its sessions there end at once.\n\n"
          "Example:\n  segue permission delete ann --vhost test\n",
          [] { return std::make_unique<PermissionDelete>(); }};
}

}  // namespace segue::cli
