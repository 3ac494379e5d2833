#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "segue/value.h"

namespace segue::conformance {

using client::Table;
using client::Value;

/// In the model, a delay of at least this many milliseconds never ends. A shorter delay ends before
/// the next operation.
constexpr int kInfiniteDelayMs = 1'000'000;

// Client operations. Queues are named q0 to q9, exchanges e0 to e9 and policies p0 to p9. Sessions
// and consumers are numbered. Queue and exchange names may appear in routing keys and arguments.

struct DeclareExchange {
  int session = 0;
  std::string name{};
  std::string type = "direct";
  bool durable = true;
  bool auto_delete = false;
  bool internal = false;
  Table arguments{};
};

struct DeleteExchange {
  int session = 0;
  std::string name{};
  bool if_unused = false;
};

struct DeclareQueue {
  int session = 0;
  std::string name{};
  bool durable = true;
  bool exclusive = false;
  bool auto_delete = false;
  bool update = false;
  Table arguments{};
};

struct DeleteQueue {
  int session = 0;
  std::string name{};
  bool if_unused = false;
  bool if_empty = false;
};

struct Purge {
  int session = 0;
  std::string queue{};
};

/// Creates or removes a binding.
struct Bind {
  int session = 0;
  bool unbind = false;
  std::string exchange{};
  /// The name of the destination queue or exchange.
  std::string to{};
  std::string key{};
  Table arguments{};
};

/// Publishes `count` messages that differ only in their bodies.
struct Publish {
  int session = 0;
  std::string exchange{};
  std::string key{};
  int count = 1;
  bool mandatory = false;
  int priority = 0;
  /// Size of each body.
  int bytes = 4;
  Table headers{};
  /// Per-message TTL in milliseconds.
  std::optional<std::int64_t> expiration{};
  /// Delivery delay in milliseconds; see kInfiniteDelayMs.
  int delay = 0;
  std::string group{};
};

struct Get {
  int session = 0;
  std::string queue{};
  bool no_ack = false;
};

struct Consume {
  int session = 0;
  int consumer = 0;
  std::string queue{};
  int prefetch = 1;
  bool no_ack = false;
  bool exclusive = false;
  int priority = 0;
};

struct Cancel {
  int consumer = 0;
};

/// Settles one unsettled delivery. `newest` selects it by counting back from the most recent, which
/// is 0. With `again`, settles an already settled delivery instead, which must fail.
struct Settle {
  enum class How { kAck, kReject, kRequeue, kRelease };
  How how = How::kAck;
  int newest = 0;
  bool again = false;
  /// Requeue delay in milliseconds; see kInfiniteDelayMs.
  int delay = 0;
};

struct Browse {
  int session = 0;
  std::string queue{};
  /// Whether to browse the delayed messages instead of the enqueued ones.
  bool delayed = false;
};

/// Cancels one delayed message. `newest` selects it by counting back from the most recent, which is
/// 0.
struct CancelDelayed {
  int session = 0;
  std::string queue{};
  int newest = 0;
};

struct SetPolicy {
  int session = 0;
  std::string name{};
  /// A regular expression for the beginning of a name.
  std::string pattern{};
  std::string apply_to = "all";
  int priority = 0;
  Table definition{};
  bool inherit = false;
};

struct DeletePolicy {
  int session = 0;
  std::string name{};
};

/// Closes the session and opens a new one.
struct Reopen {
  int session = 0;
};

/// Kills either all nodes or the router with SIGKILL, then restarts them.
struct Restart {
  bool nodes = true;
};

using Operation = std::variant<DeclareExchange, DeleteExchange, DeclareQueue, DeleteQueue, Purge,
                               Bind, Publish, Get, Consume, Cancel, Settle, Browse, CancelDelayed,
                               SetPolicy, DeletePolicy, Reopen, Restart>;
using Program = std::vector<Operation>;

/// These format a value for failure messages.
std::string to_text(const Value& value);
std::string to_text(const Table& table);
std::string to_text(const Operation& operation);
/// Formats one operation per line.
std::string to_text(const Program& program);

/// Returns slightly simpler variants of `operation`, used to minimize a failing program.
std::vector<Operation> simpler(const Operation& operation);

/// These return true for the names q0 to q9 and e0 to e9, respectively.
bool is_queue_name(const std::string& name);
bool is_exchange_name(const std::string& name);

}  // namespace segue::conformance
