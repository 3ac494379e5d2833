#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "router/protocols/stomp/publisher.h"

namespace segue::router::stomp {

/// Carries out SEND, ACK and NACK frames: at once, or when their transaction is committed. Each
/// function also adds the frame's receipt. Not thread-safe.
class Transactions {
 public:
  Transactions(Context& context, Subscriptions& subscriptions, Publisher& publisher)
      : context_(context), subscriptions_(subscriptions), publisher_(publisher) {}

  // send() and commit() return kRetryLater if the frame must be repeated. The connection then waits
  // for its requests, and in a commit also for its publishes and while is_settling().
  Result<Step> send(const Frame& frame);
  Status acknowledge(const Frame& frame);
  Status begin(const Frame& frame);
  Result<Step> commit(const Frame& frame);
  Status abort(const Frame& frame);
  /// Keeps the transaction of a refused frame from being committed, if the frame names one.
  void on_refused(const Frame& frame);

  bool empty() const { return open_.empty(); }
  bool is_settling() const { return settling_; }
  std::uint64_t memory_bytes() const { return bytes_; }
  void clear();

 private:
  struct Send {
    std::string header;
    SharedBytes body;
    std::optional<std::string> receipt;
  };
  struct Transaction {
    std::vector<Send> sends;
    std::vector<Subscriptions::Acknowledgement> acknowledgements;
    std::uint64_t bytes = 0;
    bool has_failed = false;
  };
  using Open = std::map<std::string, Transaction>;

  /// Returns the transaction that the frame names.
  Result<Open::iterator> find(const Frame& frame);
  /// Fails if the open transactions then exceed their limit.
  Status grow(Transaction& transaction, std::uint64_t bytes);
  void erase(Open::iterator transaction);

  Context& context_;
  Subscriptions& subscriptions_;
  Publisher& publisher_;
  Open open_;
  std::uint64_t bytes_ = 0;
  bool settling_ = false;
};

}  // namespace segue::router::stomp
