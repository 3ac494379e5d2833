#include <algorithm>
#include <cctype>
#include <sstream>
#include <string>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/setup/cluster_directory.h"
#include "cli/setup/doctor.h"
#include "cli/setup/etcd_member.h"
#include "cli/setup/installer.h"
#include "cli/setup/setup_files.h"
#include "cli/terminal/exit_codes.h"

namespace segue::cli {

namespace {

class ClusterInit final : public Command {
 public:
  void declare(OptionTable& options) override {
    options.positional(init_.hosts,
                       {"HOST", "a machine's name or address, as the others reach it", false});
    options.text(init_.directory,
                 {"directory", 'd', "DIR",
                  "the cluster's directory (default: segue-cluster, unless you are in it)"});
    options.text(init_.name, {"name", 0, "NAME", "the name of a new cluster (default: segue)"});
    options.text(init_.from,
                 {"from", 0, "FILE",
                  "convert the broker that has this configuration, and runs on the first HOST"});
    options.exclusive("name", "from");
    options.text(
        init_.etcd,
        {"etcd", 0, "FILE",
         "use an existing etcd; FILE has the settings that belong under replication.etcd"});
    options.list(init_.etcd_networks,
                 {"etcd-network", 0, "CIDR",
                  "let only this network reach etcd; repeatable, and replaces the earlier ones"});
    options.size(
        init_.memory,
        {"memory", 0, "SIZE", "each machine's memory, at least 1GiB (for a new cluster: 2GiB)"},
        1ull << 30, 16ull << 40);
    options.flag(init_.mqtt, {"mqtt", 0, "", "also serve MQTT, over TCP, TLS and WebSocket"});
    options.flag(init_.stomp, {"stomp", 0, "", "also serve STOMP, over TCP, TLS and WebSocket"});
    options.list(init_.removed, {"remove", 0, "HOST", "remove this machine; repeatable"});
    options.flag(init_.renew, {"renew", 0, "", "issue new certificates for all machines"});
    options.text(init_.user, {"user", 0, "NAME", "the administrator (default: admin)"});
    options.text(password_file_,
                 {"password-file", 0, "FILE",
                  "the administrator's password, or - to type it (default: a generated one)"});
  }

  Status check(const OptionTable& options) override {
    if (!options.given("directory") && may_exist(kAuthorityKeyFile)) init_.directory = ".";
    // Host names ignore case, so two spellings must not become two machines.
    for (auto* hosts : {&init_.hosts, &init_.removed}) {
      for (std::string& host : *hosts)
        std::ranges::transform(host, host.begin(),
                               [](unsigned char letter) { return std::tolower(letter); });
    }
    if (std::ranges::find_first_of(init_.hosts, init_.removed) == init_.hosts.end()) return {};
    return usage_error(
        "to replace a machine with one at the same address, install its bundle again");
  }

  int run(Console& console) override {
    if (password_file_) {
      const Result<std::string> password = read_password(console, *password_file_);
      if (!password) return fail(console, password.status().message(), kExitUsage);
      init_.password = *password;
    }
    const Status status = init_cluster_directory(console, init_);
    if (status) return kExitOk;
    return fail(console, status.message(),
                status.code() == Code::kIoError ? kExitInputOutput : kExitUsage);
  }

 private:
  InitOptions init_;
  std::optional<std::string> password_file_;
};

class ClusterInstall final : public Command {
 public:
  void declare(OptionTable& options) override {
    options.positional(
        path_, {"BUNDLE", "this machine's bundle (default: the one installed last)", false});
    options.flag(yes_, {"yes", 'y', "", "do not ask for confirmation"});
  }
  int run(Console& console) override { return install_bundle(console, path_, yes_); }

 private:
  std::string path_;
  bool yes_ = false;
};

class ClusterJoinEtcd final : public Command {
 public:
  void declare(OptionTable& /*options*/) override {}

  int run(Console& console) override {
    const auto variable = [](const char* name) { return environment(name).value_or(""); };
    const std::string name = variable("ETCD_NAME");
    const std::string client_port = port_of(variable("ETCD_ADVERTISE_CLIENT_URLS"));
    EtcdConfig others;
    others.ca_file = variable("ETCD_PEER_TRUSTED_CA_FILE");
    others.certificate_file = variable("ETCD_PEER_CERT_FILE");
    others.key_file = variable("ETCD_PEER_KEY_FILE");
    std::map<std::string, std::string> members;
    std::istringstream entries(variable("ETCD_INITIAL_CLUSTER"));
    for (std::string member, url;
         std::getline(entries, member, '=') && std::getline(entries, url, ',');) {
      members[member] = url;
      if (member != name)
        others.endpoints.push_back(make_address("https://", host_of(url), client_port));
    }
    if (!members.contains(name))
      return fail(console, "ETCD_INITIAL_CLUSTER does not list the member in ETCD_NAME",
                  kExitUsage);
    std::string host = host_of(variable("ETCD_LISTEN_PEER_URLS"));
    if (host.empty() || host == "0.0.0.0") host = "::";  // etcd then listens on both families
    const Result<std::string> settings =
        join_etcd(console, name, members, others, make_address("", host, port_of(members[name])),
                  may_exist(variable("ETCD_DATA_DIR") + "/member/wal"));
    if (settings.status().code() == Code::kConnectionForced) return kExitInterrupted;
    if (!settings) return fail(console, settings.status().message(), kExitRefused);
    return console.write(*settings) ? kExitOk : output_failed(console);
  }
};

class DoctorCommand final : public Command {
 public:
  void declare(OptionTable& options) override {
    options.text(
        config_,
        {"config", 'c', "FILE",
         "check the members in FILE, as the calling user, instead of the package's services"});
  }
  int run(Console& console) override { return run_doctor(console, config_); }

 private:
  std::optional<std::string> config_;
};

}  // namespace

std::vector<CommandEntry> setup_commands() {
  return {
      {"doctor", "check this machine, and name the remedy for each problem",
       "Checks, as the user of the services: the configuration, pending restarts, keys and "
       "certificates, ports, the other nodes with their clocks and versions, etcd, memory, the "
       "limit on open files, free space and the latency of syncs. Needs no login, and works while "
       "the services are down. Exits with 1 if it finds a problem.\n\n"
       "Examples:\n"
       "  sudo segue doctor\n"
       "  sudo -u broker segue doctor --config cluster.yaml\n",
       make_command<DoctorCommand>},
      {"cluster init", "prepare a highly available cluster, or change its machines",
       "Writes one bundle per machine, with its configuration, keys and certificate. Each machine "
       "gets a router and a node, and three get an etcd member. Connects to nothing.\n\n"
       "The directory also keeps cluster.yaml and the certificate authority. Run the command again "
       "to add or remove machines, to renew certificates, or after you have edited that file. Then "
       "install the bundles that have changed. See docs/how-to/set-up-a-cluster.md.\n\n"
       "Examples:\n"
       "  segue cluster init mq1 mq2 mq3 --memory 8GiB --etcd-network 10.0.0.0/24\n"
       "  sudo segue cluster init mq1 mq2 mq3 --from /etc/segue/cluster.yaml --etcd-network "
       "10.0.0.0/24\n"
       "  segue cluster init mq4 --remove mq3\n"
       "  segue cluster init --renew\n",
       make_command<ClusterInit>},
      {"cluster install", "install a machine's bundle and start its services",
       "Requires root and the Debian package. Writes the bundle's files to /etc/segue, joins etcd, "
       "and starts the services. Services that are running are reloaded, so clients stay "
       "connected. Reports the settings that need a restart.\n\n"
       "Safe to repeat. Asks before it replaces an edited file, or a broker that has been used. "
       "Both are moved aside, not deleted.\n\n"
       "Example:\n"
       "  sudo segue cluster install mq1.bundle\n",
       make_command<ClusterInstall>},
      {"cluster join-etcd", "prepare the start of an empty etcd member",
       "The container image and the service segue-etcd run this command before they start an etcd "
       "member that has no data. It reads etcd's environment variables. If the member has run "
       "before, the command waits for a quorum, has the member accepted under a new identity, and "
       "prints the variables for joining. For a new etcd, it waits until every other member "
       "reports that it is empty too, or one is forming that etcd, and prints nothing.\n\n"
       "Example:\n"
       "  segue cluster join-etcd\n",
       make_command<ClusterJoinEtcd>}};
}

}  // namespace segue::cli
