#include "cli/connection/session.h"

#include <unistd.h>

#include "cli/connection/endpoint.h"
#include "cli/connection/stall_reporter.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/input_file.h"
#include "cli/terminal/table_output.h"
#include "common/catalog/password.h"

namespace segue::cli {

namespace {

using std::chrono::steady_clock;

// A router gives up as well, after as long by default, and can say which node is down.
constexpr std::chrono::milliseconds kRouterFirst{2000};

Result<std::string> checked_password(const std::string& source, std::string line) {
  const Status fine = check_password(line);
  if (fine) return line;
  return Status(Code::kInvalidConfig,
                source + ": the first line " + fine.message() + ", and no password");
}

std::string joined(const std::vector<std::string>& words) {
  std::string out;
  for (const std::string& word : words) out += (out.empty() ? "" : ", ") + word;
  return out;
}

int exit_code_of(client::ErrorCode code) {
  switch (code) {
    case client::ErrorCode::kTimeout:
      return kExitTimeout;
    case client::ErrorCode::kDisconnected:
    case client::ErrorCode::kConnectionForced:
      return kExitUnavailable;
    case client::ErrorCode::kInvalidArgument:
      return kExitUsage;
    case client::ErrorCode::kInternalError:
      return kExitInternal;
    default:
      return kExitRefused;
  }
}

// What one can do about it; empty when the sentence says it all.
std::string_view hint_of(const client::Error& error) {
  const auto names = [&](const char* what) { return error.text.find(what) != std::string::npos; };
  switch (error.code) {
    case client::ErrorCode::kTimeout:
      return "whether it was done is not known; `segue status` shows what is up";
    case client::ErrorCode::kDisconnected:
      return "is the router up? `segue up` starts a local cluster";
    case client::ErrorCode::kShardUnavailable:
    case client::ErrorCode::kCatalogUnavailable:
      return "`segue status` shows what is not available";
    case client::ErrorCode::kShardBlocked:
      return "the node is short of memory or disk: consume, or give it more; see `segue status`";
    case client::ErrorCode::kNotFound:
      // A node may be what is not there.
      if (!names("queue") && !names("exchange")) return {};
      return "`segue queue list` and `segue exchange list` show what there is";
    case client::ErrorCode::kResourceLocked:
      return "the queue is exclusive to another session";
    default:
      return {};
  }
}

}  // namespace

void SessionOptions::declare(OptionTable& options, const std::string& limits) {
  options.list(routers, {"router", 'r', "ENDPOINT",
                         "a router: tcp://host:port, host:port or ipc://path; may be given again "
                         "(SEGUE_ROUTER, else the configuration file, else "
                         "tcp://127.0.0.1:5680)"});
  options.text(vhost, {"vhost", 0, "NAME",
                       "the virtual host (SEGUE_VHOST, else the configuration file, else '/')"});
  options.text(user, {"user", 0, "NAME",
                      "who logs in, if the cluster has users (SEGUE_USER, else the configuration "
                      "file)"});
  options.text(password_file, {"password-file", 0, "FILE",
                               "a file whose first line is the password (SEGUE_PASSWORD, else the "
                               "configuration file)"});
  options.duration(
      timeout, {"timeout", 0, "TIME",
                "how long to wait " + limits + ": 500ms, 30s, 2m, or a number of seconds (10s)"});
}

int report(Console& console, const client::Error& error) {
  std::string line = "segue: " + printable(error.text.empty() ? error.to_string() : error.text);
  line += " (" + std::string(error.name()) + ")";
  console.note(line);
  const std::string_view hint = hint_of(error);
  if (!hint.empty()) console.note("  " + std::string(hint));
  return exit_code_of(error.code);
}

int report(Console& console, const std::string& what, const client::Error& error) {
  client::Error told = error;
  told.text = "cannot " + what + ": " + (error.text.empty() ? error.to_string() : error.text);
  return report(console, told);
}

void watch(client::ConnectionOptions& options, StallTracker& notes) {
  options.on_attempt_failed = [&notes](const std::string& router, const client::Error& why) {
    notes.on_attempt_failed(router, why.text, steady_clock::now());
  };
  options.on_state = [&notes](client::ConnectionState state, const auto&) {
    if (state == client::ConnectionState::kConnected) notes.on_connected();
    if (state == client::ConnectionState::kConnecting) notes.on_lost();
  };
  options.on_blocked = [&notes](const client::BlockedState& blocked) {
    notes.on_blocked(blocked, steady_clock::now());
  };
}

std::string connecting_to(const Endpoint& endpoint) {
  return "connect to " + joined(endpoint.routers) + " (from " + endpoint.source + ")";
}

client::Error without_repetition(client::Error error, StallTracker& notes) {
  if (std::string why = notes.why_none_answers(); !why.empty()) error.text = std::move(why);
  return error;
}

Result<std::string> read_password(Console& console, const std::string& path) {
  if (path == "-" && ::isatty(console.input()) == 1) {
    const char* const typed = ::getpass("password: ");
    return checked_password("what was typed", typed == nullptr ? "" : typed);
  }
  auto input = InputFile::open(console, path, "the password");
  if (!input) return input.status();
  std::string text;
  for (std::string block;
       text.find('\n') == std::string::npos && text.size() <= kMaxPasswordBytes;) {
    if (Status status = input->read(block); !status) return status;
    if (block.empty()) break;
    text += block;
  }
  return checked_password(path, text.substr(0, text.find_first_of("\r\n")));
}

std::string SessionOptions::home() const {
  std::string name;
  if (const auto endpoint = choose_endpoint(routers, system_lookup())) name = endpoint->vhost;
  if (vhost) name = *vhost;
  return name.empty() ? "/" : name;
}

std::optional<Endpoint> SessionOptions::address(Console& console, client::ConnectionOptions& to,
                                                int& exit_code) const {
  Result<Endpoint> endpoint = choose_endpoint(routers, system_lookup());
  if (endpoint && !password_file.empty()) {
    Result<std::string> password = read_password(console, password_file);
    if (password) {
      endpoint->password = *std::move(password);
    } else {
      endpoint = password.status();
    }
  }
  if (!endpoint) {
    console.note("segue: " + endpoint.status().message());
    exit_code = endpoint.status().code() == Code::kIoError ? kExitInputOutput : kExitUsage;
    return std::nullopt;
  }
  to.routers = endpoint->routers;
  to.vhost = vhost.value_or(endpoint->vhost);
  to.user = user.value_or(endpoint->user);
  // Another user's password is none.
  const bool own = !password_file.empty() || endpoint->user.empty() || to.user == endpoint->user;
  if (own) to.password = endpoint->password;
  return *std::move(endpoint);
}

std::optional<client::Connection> open_session(Console& console, const SessionOptions& options,
                                               int& exit_code, client::ConnectionOptions base,
                                               StallTracker& notes) {
  const std::optional<Endpoint> endpoint = options.address(console, base, exit_code);
  if (!endpoint) return std::nullopt;
  base.client_name = "segue " + std::to_string(::getpid());
  base.connect_timeout = options.timeout;
  base.request_timeout = options.timeout + kRouterFirst;
  notes.set_routers(base.routers);
  watch(base, notes);
  client::Result<client::Connection> connection = client::Connection::open(std::move(base));
  if (connection) return std::move(connection).value();
  const client::Error error = without_repetition(connection.error(), notes);
  if (error.code == client::ErrorCode::kNotFound) {
    console.note("segue: cannot use the cluster at " + joined(endpoint->routers) + ": " +
                 printable(error.text));
    console.note("  `segue vhost list --vhost /` shows those that there are");
    exit_code = kExitRefused;
    return std::nullopt;
  }
  if (error.code == client::ErrorCode::kCatalogUnavailable) {
    console.note("segue: cannot " + connecting_to(*endpoint) + ": " + printable(error.text));
    exit_code = kExitUnavailable;
    return std::nullopt;
  }
  exit_code = report(console, connecting_to(*endpoint), error);
  return std::nullopt;
}

void SessionCommand::declare(OptionTable& options) {
  declare_own(options);
  session_options_.declare(options, timeout_limits());
}

int SessionCommand::run(Console& console) {
  int exit_code = kExitOk;
  notes_.set_queue(queue());
  std::optional<StallReporter> teller(std::in_place, console, notes_);
  std::optional<client::Connection> connection =
      open_session(console, session_options_, exit_code, connection_options(), notes_);
  if (!connection) return exit_code;
  exit_code = run_with(console, *connection);
  // What the end of the connection waits for is nobody's business.
  teller.reset();
  return exit_code;
}

void SessionCommand::look_at_queue(client::Connection& connection) {
  if (const auto status = connection.admin().queue_status(queue())) {
    notes_.on_queue(*status, steady_clock::now() - StallTracker::kWorthTelling);
  }
}

}  // namespace segue::cli
