#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/definitions/definitions.h"
#include "common/json/reader/field_json.h"

namespace segue::cli {

/// Starts the tag of each consumer of a migration, by which all migrations recognize it.
inline constexpr std::string_view kMigrationTagPrefix = "segue-migrate-";
/// Starts the name of each mirror; see mirrors.h.
inline constexpr std::string_view kMirrorPrefix = "segue.mirror.";

/// Returns true if `name` matches one of the `patterns`; see fnmatch(3).
bool matches_any(const std::vector<std::string>& patterns, const std::string& name);

/// The virtual hosts and queues that a migration covers. An empty list selects all.
struct Selection {
  std::set<std::string> vhosts;
  std::vector<std::string> queue_patterns;  // see matches_any()

  bool has_vhost(const std::string& vhost) const {
    return vhosts.empty() || vhosts.contains(vhost);
  }
  bool has_queue(const Definitions::Key& queue) const;
  /// Removes the users that are no administrators and have no permissions in `definitions`, unless
  /// all virtual hosts are selected.
  void select_users(Definitions& definitions) const;
};

/// What a broker reports about one queue. RabbitMQ's statistics can be several seconds old.
struct QueueState {
  bool is_available = true;  // false while it has no leader
  bool exclusive = false;
  bool auto_delete = false;
  /// Includes unacknowledged and delayed messages. Unset until the queue has reported statistics.
  std::optional<std::uint64_t> messages = 0;
  std::uint64_t bytes = 0;
  std::uint64_t ready = 0;
  std::uint64_t ready_bytes = 0;
  bool recent_gets = false;
  std::uint32_t consumers = 0;  // of applications
  std::vector<std::string> migration_tags = {};
  /// The arguments of an exclusive or auto-delete queue, which BrokerView::topology may lack.
  FieldMap temporary_arguments = {};
  /// True if the broker reports no rates, while its virtual host has clients that could poll it.
  bool may_be_polled = false;

  void add_consumer(const std::string& tag);
  /// Ignores the gets of an auto-delete queue, which a migration itself reads that way.
  bool is_polled() const { return recent_gets && !auto_delete; }
  bool is_consumed() const { return consumers > 0 || is_polled(); }
};

/// The selected virtual hosts of a broker at one time.
struct BrokerView {
  /// The selected objects, as they can be created elsewhere.
  ReadDefinitions document;
  /// Has all queues that a definitions file can hold, and the bindings of temporary queues too.
  Definitions topology;
  std::map<Definitions::Key, QueueState> queues;  // all, including temporary ones
  /// Maps each of the shovels' PrivateExchanges to its queue, or to "" if that has been deleted.
  std::map<Definitions::Key, std::string> private_exchanges;

  /// Moves the private exchanges and their bindings from `document` and `topology` to
  /// `private_exchanges`, so that no run copies them or takes them for an application's routes.
  void set_private_exchanges_aside();
  /// Returns the queue's state, or that of an empty queue if it is not listed.
  const QueueState& state(const Definitions::Key& queue) const;
};

/// The newest message that was copied from a stream in RabbitMQ.
struct LastCopy {
  std::int64_t offset = 0;                 // in RabbitMQ's stream
  std::optional<std::uint64_t> hash = {};  // of the body; unset if nothing was copied
};

struct Imported {
  std::size_t created = 0;
  std::size_t existing = 0;
  std::vector<DefinitionNote> notes;
  std::vector<std::pair<std::string, std::string>> refusals;  // object, reason
};

/// One side of a migration, apart from its messages. Each function blocks, and returns IO_ERROR if
/// the broker cannot be reached. Not thread-safe.
class Broker {
 public:
  enum class Deletion { kAlways, kIfEmptyAndUnused };

  virtual ~Broker() = default;

  virtual Result<BrokerView> read(const Selection& selection) = 0;
  /// Creates the missing objects, or with `dry_run` predicts that. Continues after a refusal.
  virtual Result<Imported> import(const Definitions& wanted, bool dry_run) = 0;
  virtual Status unbind(const v1::BindingDefinition& binding) = 0;
  virtual Status delete_queue(const Definitions::Key& queue, Deletion deletion) = 0;
};

/// Returns the result of an interrupted Broker::import(). It is not IO_ERROR, because no broker has
/// failed.
inline Status interrupted_import() {
  return Status(Code::kConnectionForced,
                "interrupted before all definitions were imported; run the command again");
}

/// Returns a label such as "queue 'a' of virtual host 'b'". Omits the virtual host "/".
std::string queue_label(const Definitions::Key& queue);
/// Returns a text that is equal for equal bindings.
std::string binding_identity(const v1::BindingDefinition& binding);

/// Removes the queues for which `selects(key, definition)` returns true, and their bindings.
template <typename Selects>
void remove_queues(Definitions& definitions, const Selects& selects) {
  std::erase_if(definitions.queues,
                [&](const auto& queue) { return selects(queue.first, queue.second); });
  std::erase_if(definitions.bindings, [&](const v1::BindingDefinition& binding) {
    return !binding.queue().empty() &&
           !definitions.queues.contains({binding.vhost(), binding.queue()});
  });
}

}  // namespace segue::cli
