#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>

namespace segue::node {

class Consumer;

/// Limits the delivery bytes in flight to one router. Divides the limit among client sessions, so
/// that stalled clients cannot starve the others. See docs/decisions/0103.
///
/// Half of the limit is a shared pool. A session may take from the pool only while it holds fewer
/// bytes than remain free. The other half is reserved in equal shares, one for each possible
/// session. A message that fits in neither may still be sent if has_headroom() is true.
///
/// A delivery counts for its session until the client has received it. It normally counts as long
/// against the headroom. A large body instead counts there until the router returns its loan, which
/// it does at once if it has the same body already.
///
/// Reactor thread only.
class LinkBudget {
 public:
  /// A virtual host.
  struct Tenant {
    std::uint64_t bytes = 0;
    bool waits = false;  // has_headroom() has returned false since the last report
  };
  /// A client's session at the router.
  struct Session {
    std::uint64_t bytes = 0;
    std::size_t consumers = 0;
    std::shared_ptr<Tenant> tenant;
  };

  LinkBudget(std::uint64_t limit, std::uint64_t sessions) { resize(limit, sessions); }
  LinkBudget(const LinkBudget&) = delete;
  LinkBudget& operator=(const LinkBudget&) = delete;

  /// Changes the limit. Bytes that are already in flight may exceed the new one.
  void resize(std::uint64_t limit, std::uint64_t sessions);
  /// Changes the number of sessions, and keeps the limit.
  void set_sessions(std::uint64_t sessions) { resize(2 * common_, sessions); }

  /// Registers a consumer of `session`. The result is valid until the session's last consumer
  /// leaves.
  Session& join(std::uint64_t session, std::string_view vhost);
  void leave(std::uint64_t session);

  /// Returns the bytes available to a consumer that has `consumer_bytes` in flight. Any nonzero
  /// result also permits one larger message, if has_headroom() is true for it.
  std::uint64_t room(const Session& session, std::uint64_t consumer_bytes) const {
    // Returned loans still use the pool. Otherwise each receiver of equal bodies could fill it.
    const std::uint64_t free = common_ - std::min(common_, std::max(bytes_, session_bytes_));
    // A session may hold only as many bytes as it leaves free in the shared pool. Granting bytes
    // also shrinks the pool, so grant half of the difference.
    const std::uint64_t of_common = session.bytes < free ? (free - session.bytes + 1) / 2 : 0;
    const std::uint64_t of_share = session.bytes < share_ ? share_ - session.bytes : 0;
    if (const std::uint64_t room = std::max(of_common, of_share); room > 0) return room;
    // The session has used up its budget. If this consumer has nothing in flight, allow it one
    // message anyway. Otherwise a stalled consumer in the same session could starve it.
    return consumer_bytes == 0 && free > 0 ? 1 : 0;
  }
  /// Returns true if the virtual host may be sent `bytes` beyond any room(). Otherwise the caller
  /// must wait, and take_congested_vhosts() reports that.
  bool has_headroom(Tenant& tenant, std::uint64_t bytes);
  bool has_headroom(std::string_view vhost, std::uint64_t bytes);
  /// If has_headroom() has returned false since the previous call, retries the blocked consumers.
  /// It then returns the virtual host that holds the most, and the one that holds the most of those
  /// that wait. Call once per second.
  std::set<std::string> take_congested_vhosts();

  /// These count the `bytes` of deliveries. Of those, `lent` are left to lend().
  void add(Session& session, std::uint64_t bytes, std::uint64_t lent = 0) {
    session.bytes += bytes;
    session_bytes_ += bytes;
    session.tenant->bytes += bytes - lent;
    bytes_ += bytes - lent;
  }
  void remove(Session& session, std::uint64_t bytes, std::uint64_t lent = 0) {
    session.bytes -= bytes;
    session_bytes_ -= bytes;
    session.tenant->bytes -= bytes - lent;
    bytes_ -= bytes - lent;
    if (bytes > 0) to_visit_ = waiting_.size();
  }
  std::uint64_t bytes() const { return bytes_; }

  /// Records that the router returns loans, which older versions do not.
  void enable_loans() { lends_ = true; }
  bool lends() const { return lends_; }
  /// Counts bodies until end_loan(). Returns their NodeDelivery.loan, which is 0 unless lends().
  std::uint64_t lend(std::string_view vhost, std::uint64_t bytes);
  /// Ignores an unknown number.
  void end_loan(std::uint64_t number);

  /// Adds a blocked consumer to the wait list. Returns the handle for remove_waiting().
  std::list<Consumer*>::iterator add_waiting(Consumer& consumer) {
    return waiting_.insert(waiting_.end(), &consumer);
  }
  void remove_waiting(std::list<Consumer*>::iterator position) {
    waiting_.erase(position);
    to_visit_ = std::min(to_visit_, waiting_.size());
  }
  /// Returns true if some blocked consumers should be retried, because bytes were freed since their
  /// last attempt.
  bool has_to_visit() const { return to_visit_ > 0; }
  /// Returns the next blocked consumer to retry, and moves it to the end of the wait list.
  Consumer& visit_next() {
    --to_visit_;
    waiting_.splice(waiting_.end(), waiting_, waiting_.begin());
    return *waiting_.back();
  }

 private:
  struct Loan {
    std::shared_ptr<Tenant> tenant;
    std::uint64_t bytes;
  };

  const std::shared_ptr<Tenant>& tenant_of(std::string_view vhost);

  std::uint64_t common_ = 0;
  std::uint64_t share_ = 0;
  std::uint64_t bytes_ = 0;
  std::uint64_t session_bytes_ = 0;  // the sum over all sessions
  std::unordered_map<std::uint64_t, Session> sessions_;
  std::map<std::string, std::shared_ptr<Tenant>, std::less<>> tenants_;
  std::unordered_map<std::uint64_t, Loan> loans_;
  std::uint64_t last_loan_ = 0;
  bool lends_ = false;
  std::list<Consumer*> waiting_;
  std::size_t to_visit_ = 0;  // how many consumers at the front of waiting_ are due for a retry
};

}  // namespace segue::node
