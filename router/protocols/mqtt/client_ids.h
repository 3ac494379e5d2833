#pragma once

#include <deque>
#include <map>
#include <string_view>
#include <utility>

#include "router/protocols/mqtt/context.h"

namespace segue::router::mqtt {

/// Returns true if the connection that made the claim replaces that of `client`, whose id it has.
bool displaces(const v1::ClientIdClaim& claim, const Client& client);

/// Knows the client id of each connection of this router, and ends a connection when a newer one
/// claims its id. Announces the claims to the other routers, in batches and without retries. A
/// client with a session queue does not depend on that, because its consumer is displaced. Not
/// thread-safe.
class ClientIds {
 public:
  class Holder {
   public:
    virtual ~Holder() = default;
    /// The id and the virtual host must not change until release().
    virtual const Client& client() const = 0;
    /// Starts to close the connection. `claim` is null if the router is stopping.
    virtual void displace(const v1::ClientIdClaim* claim) = 0;
    /// Returns true if displace() has been called.
    virtual bool is_displaced() const = 0;
    /// Reports that another holder of the same id is gone.
    virtual void on_id_released() = 0;
  };

  explicit ClientIds(Services& services) : services_(services) {}

  /// Adds a connection whose login has ended, and displaces the earlier ones. Returns its claim.
  v1::ClientIdClaim claim(Holder& holder, const Session& session);
  void release(Holder& holder);
  /// Returns true while a displaced connection with the holder's id is still closing.
  bool has_predecessor(const Holder& holder) const;
  /// Displaces the connections that a claim replaces.
  void on_claim(const v1::ClientIdClaim& claim);
  void displace_all();
  void on_tick();
  bool empty() const { return holders_.empty(); }
  std::size_t size() const { return holders_.size(); }

 private:
  using Key = std::pair<std::string_view, std::string_view>;  // the virtual host and the client id

  static Key key_of(const Holder& holder) { return {holder.client().vhost, holder.client().id}; }

  Services& services_;
  std::multimap<Key, Holder*> holders_;
  std::deque<v1::ClientIdClaim> unannounced_;
  bool announcing_ = false;
};

}  // namespace segue::router::mqtt
