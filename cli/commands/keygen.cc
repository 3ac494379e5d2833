#include <fmt/format.h>
#include <sys/stat.h>

#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/setup/certificates.h"
#include "cli/setup/setup_files.h"
#include "cli/terminal/exit_codes.h"
#include "common/base/utf8.h"
#include "common/zmq/key_file.h"

namespace segue::cli {

namespace {

constexpr const char* kKeygenDescription =
    "Writes a new secret key to PATH, readable only by you, and its public key to PATH.pub. Never "
    "overwrites a file. See docs/how-to/secure-a-cluster.md.\n\n"
    "With --etcd, PATH is a directory that gets tls.key, tls.crt and ca.crt. The certificate is "
    "self-signed and valid for ten years. In containers, etcd's members and the nodes share it.\n\n"
    "Examples:\n"
    "  segue keygen cluster.key   # for security.cluster_key_file\n"
    "  segue keygen router.key    # for security.router_key_file; clients need router.key.pub\n"
    "  segue keygen tls --etcd e1 --etcd e2 --etcd e3\n";

class KeygenCommand final : public Command {
 public:
  void declare(OptionTable& options) override {
    options.positional(path_, {"PATH", "the secret key file to create"});
    options.list(etcd_hosts_, {"etcd", 0, "HOST",
                               "create a certificate for this etcd member instead; repeatable"});
  }
  int run(Console& console) override {
    const bool is_key = etcd_hosts_.empty();
    if (const Status created = is_key ? create_key_files(path_) : create_certificate(); !created)
      return fail(console, created.message(), kExitInputOutput);
    console.write(
        is_key ? fmt::format("secret key: {0}\npublic key: {0}.pub\n", printable(path_))
               : fmt::format("certificate: {0}/tls.crt\nkey: {0}/tls.key\n", printable(path_)));
    return kExitOk;
  }

 private:
  Status create_certificate() const {
    for (const std::string& file : {path_ + "/tls.key", path_ + "/tls.crt", path_ + "/ca.crt"}) {
      if (may_exist(file)) return {Code::kIoError, file + " already exists"};
    }
    SEGUE_ASSIGN_OR_RETURN(issued,
                           issue_certificate(etcd_hosts_, std::chrono::days(3650), nullptr));
    ::mkdir(path_.c_str(), 0700);
    SEGUE_RETURN_IF_ERROR(replace_file(path_ + "/tls.key", issued.key));
    SEGUE_RETURN_IF_ERROR(replace_file(path_ + "/tls.crt", issued.certificate, 0644));
    return replace_file(path_ + "/ca.crt", issued.certificate, 0644);
  }

  std::string path_;
  std::vector<std::string> etcd_hosts_;
};

}  // namespace

CommandEntry keygen_command() {
  return {"keygen", "generate a key pair for encrypted connections", kKeygenDescription,
          make_command<KeygenCommand>};
}

}  // namespace segue::cli
