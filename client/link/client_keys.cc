#include "client/link/client_keys.h"

#include "common/zmq/key_file.h"

namespace segue::client {

segue::Result<bool> ClientKeys::reload() {
  if (router_key_file.empty()) {
    if (client_key_file.empty()) return false;
    return segue::Status(Code::kInvalidConfig, "a client key file requires a router key file");
  }
  SEGUE_ASSIGN_OR_RETURN(routers, read_public_keys(router_key_file));
  segue::Result<std::string> secret = curve.secret_key;
  if (!client_key_file.empty()) secret = read_secret_key(client_key_file);
  if (!secret) return secret.status();
  if (*secret == curve.secret_key && routers == curve.peer_keys) return false;
  // CURVE needs a key on both sides, even if the router admits any.
  curve = {secret->empty() ? generate_secret_key() : *secret, routers};
  return true;
}

}  // namespace segue::client
