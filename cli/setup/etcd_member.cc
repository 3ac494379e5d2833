#include "cli/setup/etcd_member.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "cli/setup/machine.h"
#include "cli/setup/setup_files.h"
#include "common/base/clock.h"
#include "common/base/utf8.h"
#include "common/http_server/server.h"
#include "common/json/reader/json_input.h"
#include "common/json/writer/json_output.h"
#include "common/tcp_server/certificate.h"

namespace segue::cli {

namespace {

constexpr int kEtcdRetryMs = 500;
constexpr std::chrono::seconds kEtcdStartTime{15};
// etcd refuses a new member until the others have been connected for 5 seconds.
constexpr std::chrono::seconds kEtcdChangeTime{30};
// A member that has just restarted looks like a new one until it has replayed its log.
constexpr std::chrono::seconds kEtcdReplayTime{2};
// The HTTP status of a member that waits without data. etcd never sends it, and takes it for a
// temporary failure of its peer.
constexpr int kEtcdEmptyStatus = 425;
constexpr std::size_t kEtcdHandshakeBytes = 4 << 20;

struct EtcdMember {
  std::string id;
  std::string name;  // empty until a member that was added later has started
  std::string peer_url;
  bool has_started;
};

/// Reads and changes the list of members, through those on other machines.
class EtcdMembership {
 public:
  struct Options {
    EtcdConfig etcd;                            // with the endpoints of the other members
    std::string name;                           // of this machine's member
    std::map<std::string, std::string> wanted;  // the peer URL of each member, by name
    /// The names of members to remove, together with those that are not wanted. If unset, no other
    /// machine's member is removed.
    std::optional<std::set<std::string>> retired = {};
  };

  EtcdMembership(Console& console, Options options)
      : console_(console), options_(std::move(options)) {}

  /// Returns the members as a member on another machine knows them, or nothing if none answers.
  std::vector<EtcdMember> list() {
    for (const std::string& endpoint : options_.etcd.endpoints) {
      endpoint_ = endpoint;
      const Result<JsonValue> reply = call(endpoint, "list", "{}");
      if (!reply || !reply->contains("members")) continue;
      std::vector<EtcdMember> members;
      for (const JsonValue& member : reply->at("members")) {
        members.push_back({member.value("ID", ""), member.value("name", ""),
                           member.value("/peerURLs/0"_json_pointer, ""),
                           member.contains("clientURLs")});
      }
      return members;
    }
    return {};
  }

  /// Returns true if this machine's member serves clients, which it does only once it has joined.
  bool has_joined() const {
    return call(make_address("https://", "127.0.0.1", kEtcdClientPort), "list", "{}").is_ok();
  }

  /// Changes the members until the list has a place for this machine that was never used, and
  /// returns that list. `is_used` tells that this machine has run as the member that is listed.
  /// Returns IO_ERROR if etcd does not make the change in time.
  Result<std::vector<EtcdMember>> make_place(bool is_used) {
    const std::string& own_url = options_.wanted.at(options_.name);
    const TimePoint deadline = SystemClock().now() + kEtcdChangeTime;
    Status last(Code::kIoError, "no member answers");
    for (; SystemClock().now() < deadline && !console_.stop_requested();
         console_.wait_readable(-1, kEtcdRetryMs)) {
      const std::vector<EtcdMember> members = list();
      if (members.empty()) continue;
      SEGUE_RETURN_IF_ERROR(check_known(members));
      std::vector<EtcdMember> obsolete = members;
      std::erase_if(obsolete, [&](const EtcdMember& member) {
        if (member.peer_url == own_url) return !is_used && !member.has_started;
        return !options_.retired ||
               (!options_.retired->contains(member.name) && !name_of(member).empty());
      });
      if (!obsolete.empty()) {
        last = remove_one(obsolete);
      } else if (std::ranges::count(members, own_url, &EtcdMember::peer_url) == 0) {
        is_used = false;
        last = call(endpoint_, "add", fmt::format(R"({{"peerURLs":["{}"]}})", own_url)).status();
      } else {
        return members;
      }
    }
    return Status(Code::kIoError, last.message());
  }

  /// Returns the value of ETCD_INITIAL_CLUSTER for joining `members`.
  std::string initial_cluster(const std::vector<EtcdMember>& members) const {
    std::vector<std::string> entries;
    for (const EtcdMember& member : members)
      entries.push_back(name_of(member) + "=" + member.peer_url);
    return fmt::to_string(fmt::join(entries, ","));
  }

 private:
  /// Returns the member's name, or the one that it will have. It is empty if neither is known.
  std::string name_of(const EtcdMember& member) const {
    const auto wanted = std::ranges::find_if(
        options_.wanted, [&](const auto& entry) { return entry.second == member.peer_url; });
    return wanted == options_.wanted.end() ? member.name : wanted->first;
  }

  /// Tries each of `members`, because etcd keeps a running member until the dead ones are removed.
  Status remove_one(const std::vector<EtcdMember>& members) {
    Status removed;
    for (const EtcdMember& member : members) {
      removed =
          call(endpoint_, "remove", fmt::format(R"({{"ID":{}}})", json_quoted(member.id))).status();
      if (!removed) continue;
      console_.note(fmt::format("Removed the old etcd member at {}.", member.peer_url));
      break;
    }
    return removed;
  }

  /// Keeps an old bundle from displacing a machine that has been added since, or from bringing
  /// back one that was removed.
  Status check_known(const std::vector<EtcdMember>& members) const {
    for (const EtcdMember& member : members) {
      if (member.name.empty() || options_.wanted.contains(member.name) ||
          (options_.retired && options_.retired->contains(member.name)))
        continue;
      return {Code::kPreconditionFailed,
              fmt::format("this bundle is outdated, because it lacks the etcd member at {}; copy "
                          "the latest bundle that `segue cluster init` wrote",
                          member.peer_url)};
    }
    return {};
  }

  Result<JsonValue> call(const std::string& endpoint, const char* action, std::string body) const {
    HttpOptions options = etcd_request(options_.etcd);
    options.method = "POST";
    options.json = std::move(body);
    const HttpResponse response =
        HttpClient().send(endpoint + "/v3/cluster/member/" + action, options);
    if (response.status == 200) return parse_json(response.body);
    return Status(Code::kIoError,
                  printable(fmt::format("{}: {}{}", endpoint, response.problem, response.body)));
  }

  Console& console_;
  const Options options_;
  std::string endpoint_;  // of the member that answered last
};

/// What the other members know of a member that has no data.
enum class Listing {
  kNoAnswer,  // some are silent, and the rest are empty
  kAllEmpty,
  kAsFounder,  // they are forming a new etcd, and this member has yet to start
  kAsLost,     // it has run before, or has already been removed or added again
};

/// Asks on the peer ports, which answer even while their members lack a quorum.
Listing find_listing(const EtcdMembership::Options& options) {
  Listing listing = Listing::kNoAnswer;
  std::size_t empty = 1;  // this member
  const std::string& own_url = options.wanted.at(options.name);
  for (const auto& [name, url] : options.wanted) {
    if (url == own_url) continue;
    const HttpResponse response = HttpClient().send(url + "/members", etcd_request(options.etcd));
    if (response.status == kEtcdEmptyStatus) ++empty;
    const Result<JsonValue> members = parse_json(response.body);
    if (response.status != 200 || !members || !members->is_array()) continue;
    // While a member reads its log, its list is still incomplete.
    const bool has_run = std::ranges::any_of(
        *members, [](const JsonValue& member) { return member.contains("clientURLs"); });
    const auto own = std::ranges::find_if(*members, [&](const JsonValue& member) {
      return member.value("/peerURLs/0"_json_pointer, "") == own_url;
    });
    if (own != members->end() && own->contains("name") && !own->contains("clientURLs")) {
      listing = Listing::kAsFounder;
    } else if (has_run) {
      return Listing::kAsLost;
    }
  }
  return empty == options.wanted.size() ? Listing::kAllEmpty : listing;
}

/// Answers find_listing() of the other members on `address`, until `server` is destroyed.
Status report_empty_member(tcp::Server& server, const std::string& address,
                           const EtcdConfig& etcd) {
  TlsConfig tls;
  tls.certificate_file = etcd.certificate_file;
  tls.key_file = etcd.key_file;
  SEGUE_ASSIGN_OR_RETURN(certificate, tcp::load_certificate(tls));
  server.set_certificate(std::move(certificate), kEtcdHandshakeBytes);
  const auto answer = [](const http::Request& /*request*/, const http::Respond& respond) {
    respond({kEtcdEmptyStatus, "this etcd member has no data\n", "text/plain"});
  };
  return http::listen(server, address, {}, answer, tcp::Transport::kTls).status();
}

std::string join_settings(const std::string& initial_cluster) {
  return fmt::format("ETCD_INITIAL_CLUSTER_STATE=existing\nETCD_INITIAL_CLUSTER='{}'\n",
                     initial_cluster);
}

/// Deletes the member's data, and starts it with the additional `settings`.
Status start_empty_member(const std::string& settings, const ServiceUser& user) {
  const std::string directory = kEtcdDirectory;
  std::error_code error;
  std::filesystem::create_directory(directory, error);
  if (!error && ::chown(kEtcdDirectory, user.uid, user.gid) != 0)
    error.assign(errno, std::generic_category());
  {
    const AsServiceUser owner(user);
    if (!error) std::filesystem::remove_all(directory + "/data", error);
    if (error)
      return {Code::kIoError, fmt::format("cannot empty {}: {}", directory, error.message())};
    // The service deletes this file as it starts, so the settings cannot apply after a later loss.
    SEGUE_RETURN_IF_ERROR(replace_file(directory + "/join.env", settings));
  }
  return systemctl({"start", "segue-etcd"});
}

}  // namespace

std::map<std::string, std::string> etcd_members(const ClusterConfig& config) {
  std::map<std::string, std::string> members;
  for (const NodeConfig& node : config.nodes) {
    const std::string host = host_of(node.endpoint);
    if (std::ranges::count(config.replication.etcd.endpoints, host, host_of) > 0)
      members[node.id] = make_address("https://", host, kEtcdPeerPort);
  }
  return members;
}

std::string etcd_settings(const ClusterConfig& config, const NodeConfig& node) {
  std::vector<std::string> members;
  for (const auto& [name, url] : etcd_members(config)) members.push_back(name + "=" + url);
  const std::string host = host_of(node.endpoint);
  return fmt::format(
      R"(ETCD_NAME={name}
ETCD_DATA_DIR={directory}/data
ETCD_INITIAL_CLUSTER={members}
ETCD_INITIAL_CLUSTER_TOKEN={cluster}
ETCD_AUTO_COMPACTION_RETENTION=1h
# For etcd, 0.0.0.0 includes IPv6 where it is available.
ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:{client_port}
ETCD_ADVERTISE_CLIENT_URLS={client_url}
ETCD_CLIENT_CERT_AUTH=true
ETCD_TRUSTED_CA_FILE={authority}
ETCD_CERT_FILE={machine}
ETCD_KEY_FILE={machine}
ETCD_LISTEN_PEER_URLS=https://0.0.0.0:{peer_port}
ETCD_INITIAL_ADVERTISE_PEER_URLS={peer_url}
ETCD_PEER_CLIENT_CERT_AUTH=true
ETCD_PEER_TRUSTED_CA_FILE={authority}
ETCD_PEER_CERT_FILE={machine}
ETCD_PEER_KEY_FILE={machine}
# A machine with several addresses may connect from one that its certificate does not name.
# etcd 3.5 and earlier know only the first of these names, and 3.7 only the second.
ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION=true
ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION=true
# At the default level, etcd 3.4 logs a warning for every request of a node.
ETCD_LOGGER=zap
ETCD_LOG_LEVEL=error
# etcd would send its own traffic to a proxy in its environment.
NO_PROXY=*
no_proxy=*
)",
      fmt::arg("name", node.id), fmt::arg("directory", kEtcdDirectory),
      fmt::arg("members", fmt::format("{}", fmt::join(members, ","))),
      fmt::arg("cluster", config.cluster), fmt::arg("client_port", kEtcdClientPort),
      fmt::arg("peer_port", kEtcdPeerPort),
      fmt::arg("client_url", make_address("https://", host, kEtcdClientPort)),
      fmt::arg("peer_url", make_address("https://", host, kEtcdPeerPort)),
      fmt::arg("authority", installed_path(kAuthorityFile)),
      fmt::arg("machine", installed_path(kMachineFile)));
}

HttpOptions etcd_request(const EtcdConfig& etcd) {
  return {.timeout = std::chrono::seconds(3),
          .max_bytes = 1 << 20,
          .ca_file = etcd.ca_file,
          .certificate_file = etcd.certificate_file,
          .key_file = etcd.key_file,
          .use_proxy = false};
}

Status start_etcd_member(Console& console, const ClusterConfig& config, const Bundle& bundle,
                         const ServiceUser& user, bool may_found) {
  const std::string wal = kEtcdDirectory + std::string("/data/member/wal");
  // A service without data may be waiting in join_etcd(), and must not join at the same time.
  if (!may_exist(wal)) SEGUE_RETURN_IF_ERROR(systemctl({"stop", "segue-etcd"}));
  const bool has_data = may_exist(wal);
  if (has_data) SEGUE_RETURN_IF_ERROR(systemctl({"start", "segue-etcd"}));
  EtcdConfig others = config.replication.etcd;
  std::erase_if(others.endpoints, [&](const auto& url) { return host_of(url) == bundle.host; });
  EtcdMembership membership(console, {others, bundle.node, etcd_members(config), bundle.retired});
  if (has_data && membership.has_joined()) return {};
  if (membership.list().empty()) {
    if (!has_data && !may_found) {
      return {
          Code::kPreconditionFailed,
          fmt::format("no other etcd member answers, so no service was started. Start the other "
                      "machines, and open the ports {} and {} between them. To form a new etcd "
                      "instead, add --yes",
                      kEtcdClientPort, kEtcdPeerPort)};
    }
    console.write(fmt::format(
        "No other etcd member answers, which is normal until two machines of a new cluster run.\n"
        "If the cluster has run before, start its other machines, open the ports {} and {}\n"
        "between them, and repeat this command before you install another machine.\n",
        kEtcdClientPort, kEtcdPeerPort));
    return has_data ? Status() : start_empty_member("ETCD_INITIAL_CLUSTER_STATE=new\n", user);
  }
  for (const TimePoint deadline = SystemClock().now() + kEtcdStartTime;
       has_data && SystemClock().now() < deadline; console.wait_readable(-1, kEtcdRetryMs)) {
    if (membership.has_joined() || console.stop_requested()) return {};
  }
  // A member that has forgotten its votes, or cannot start, must join under a new identity.
  const Result<std::vector<EtcdMember>> members = membership.make_place(has_data);
  if (members.status().code() == Code::kIoError) {
    return {Code::kPreconditionFailed,
            fmt::format("cannot join etcd: {}. Start segue-etcd on the other machines, and repeat "
                        "this command. If most of them are lost, see "
                        "docs/how-to/set-up-a-cluster.md#replace-two-machines",
                        members.status().message())};
  }
  if (!members) return members.status();
  SEGUE_RETURN_IF_ERROR(systemctl({"stop", "segue-etcd"}));
  if (has_data) console.write("Deleting this machine's etcd data, which etcd no longer accepts.\n");
  return start_empty_member(join_settings(membership.initial_cluster(*members)), user);
}

Result<std::string> join_etcd(Console& console, const std::string& name,
                              const std::map<std::string, std::string>& members,
                              const EtcdConfig& others, const std::string& peer_listen,
                              bool has_data) {
  const EtcdMembership::Options options{others, name, members};
  EtcdMembership membership(console, options);
  tcp::Server server;
  if (!has_data) SEGUE_RETURN_IF_ERROR(report_empty_member(server, peer_listen, others));
  std::string last_note;
  const auto note = [&](const std::string& text) {
    if (std::exchange(last_note, text) != text) console.note(text);
  };
  TimePoint founder_since = TimePoint::max();
  for (; !console.stop_requested(); console.wait_readable(-1, kEtcdRetryMs)) {
    const Listing listing = find_listing(options);
    const TimePoint now = SystemClock().now();
    founder_since =
        listing == Listing::kAsFounder ? std::min(founder_since, now) : TimePoint::max();
    const bool is_founder = founder_since <= now - kEtcdReplayTime;
    if (is_founder || listing == Listing::kAllEmpty) return std::string();
    if (listing == Listing::kNoAnswer) {
      if (has_data) return std::string();
      note(
          "segue: this etcd member has no data, and waits until all other members answer, because "
          "a silent one may have data. Start them, or see "
          "docs/how-to/respond-to-failures.md#etcd-is-down");
    }
    if (listing != Listing::kAsLost) continue;
    const Result<std::vector<EtcdMember>> joined = membership.make_place(/*is_used=*/false);
    if (joined) return join_settings(membership.initial_cluster(*joined));
    if (has_data) return std::string();  // the quorum may need this member
    note(fmt::format(
        "segue: this etcd member has lost its data, and waits for a quorum to rejoin: {}. If most "
        "members have lost theirs, see docs/how-to/respond-to-failures.md#etcd-is-down",
        joined.status().message()));
  }
  return Status(Code::kConnectionForced, "interrupted");
}

}  // namespace segue::cli
