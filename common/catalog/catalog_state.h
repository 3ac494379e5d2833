#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/catalog/policies.h"
#include "common/catalog/users.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// The replication position of a catalog replica.
struct CatalogPosition {
  /// The history id: a random number chosen when the catalog was created. Indexes are comparable
  /// only under the same id. A nonzero id with index 0 describes a node that has no catalog, but
  /// stores messages written under that catalog.
  std::uint64_t history = 0;
  CatalogIndex index;

  bool is_empty() const { return history == 0 && index.value == 0; }
  /// Returns true if both positions refer to the same catalog, or either is empty.
  bool fits(const CatalogPosition& other) const {
    return history == other.history || is_empty() || other.is_empty();
  }
};

/// The cluster's metadata at one catalog index. Every node and router builds it by applying the
/// same entries in order. Deterministic and free of I/O. Not thread-safe.
class CatalogState {
 public:
  /// Observes each change after it is applied, to keep derived views up to date.
  class Listener {
   public:
    virtual ~Listener() = default;
    virtual void on_change(const v1::CatalogChange& change) = 0;
    /// Called after a snapshot has replaced the entire state.
    virtual void on_reset() = 0;
  };

  CatalogState();

  void set_listener(Listener* listener) { listener_ = listener; }

  CatalogIndex index() const { return index_; }
  CatalogPosition position() const { return {history_, index_}; }
  /// Applies `entry`, or returns false if its index is already applied. The caller must not skip
  /// entries.
  bool apply(const v1::CatalogEntry& entry);
  /// Replaces the state with `snapshot`, taken at `index`.
  void reset(const std::vector<v1::CatalogEntry>& snapshot, CatalogIndex index);
  /// Returns the state as entries of at most `changes_each` changes, all with the current index.
  std::vector<v1::CatalogEntry> snapshot(std::size_t changes_each = 10'000) const;

  /// Returns the cluster's name, which is empty until the cluster is created.
  const std::string& cluster() const { return cluster_; }
  std::uint32_t shard_count() const { return static_cast<std::uint32_t>(shard_nodes_.size()); }
  /// Returns the id of the node that leads `shard`, or an empty string if unknown.
  const std::string& node_of(ShardId shard) const;

  /// The find functions return null for a missing object. Pointers are valid until the next change.
  /// The predeclared exchanges ("" and amq.*) exist in every virtual host.
  const v1::ExchangeDefinition* find_exchange(std::string_view vhost, std::string_view name) const;
  const v1::QueueDefinition* find_queue(std::string_view vhost, std::string_view name) const;
  const v1::QueueDefinition* find_queue(QueueId id) const;
  const v1::BindingDefinition* find_binding(std::uint64_t number) const;
  /// Returns the binding with the same binding_identity() as `like`, or null.
  const v1::BindingDefinition* find_binding(const v1::BindingDefinition& like) const;
  /// These return the ascending numbers of the bindings with the given source or destination.
  std::vector<std::uint64_t> bindings_from(std::string_view vhost, std::string_view exchange) const;
  std::vector<std::uint64_t> bindings_to(std::string_view vhost, std::string_view queue) const;
  std::vector<std::uint64_t> bindings_to_exchange(std::string_view vhost,
                                                  std::string_view exchange) const;
  bool has_bindings_from(std::string_view vhost, std::string_view exchange) const;

  /// These return up to `limit` objects whose names sort after `after`, in name order. The default
  /// exchange is never listed.
  std::vector<const v1::QueueDefinition*> list_queues(std::string_view vhost,
                                                      std::string_view after,
                                                      std::size_t limit) const;
  std::vector<const v1::ExchangeDefinition*> list_exchanges(std::string_view vhost,
                                                            std::string_view after,
                                                            std::size_t limit) const;
  /// Returns up to `limit` bindings with numbers above `after`, in ascending order.
  std::vector<const v1::BindingDefinition*> list_bindings(std::uint64_t after,
                                                          std::size_t limit) const;
  /// Returns the queues on shards led by `node`, in name order.
  std::vector<const v1::QueueDefinition*> queues_on(std::string_view node) const;
  std::size_t queue_count() const { return queues_by_id_.size(); }
  std::size_t queue_count(std::string_view vhost) const;
  /// Returns the exclusive queues owned by a router's sessions, including sessions from before a
  /// restart. An empty `router_id` selects all routers.
  std::vector<const v1::QueueDefinition*> queues_owned_by(std::string_view router_id) const;

  const Policies& policies() const { return policies_; }
  const Users& users() const { return users_; }
  /// Returns the virtual host, or null. "/" always exists. Valid until the next change.
  const v1::VhostDefinition* find_vhost(std::string_view vhost) const;
  /// Returns up to `limit` virtual hosts whose names sort after `after`, in name order.
  std::vector<const v1::VhostDefinition*> list_vhosts(std::string_view after,
                                                      std::size_t limit) const;
  std::size_t vhost_count() const { return vhosts_.size(); }

  /// These return the next unassigned ids.
  std::uint64_t next_queue_id() const { return next_queue_id_; }
  std::uint64_t next_binding_number() const { return next_binding_number_; }

 private:
  using Key = std::pair<std::string, std::string>;  // vhost, name
  using Numbers = std::map<Key, std::map<std::uint64_t, bool>>;

  void apply_change(const v1::CatalogChange& change);
  void clear();
  void set_vhost(const v1::VhostDefinition& definition);
  void remove_vhost(const std::string& name);
  void add_predeclared(const std::string& vhost);
  void add_queue(const v1::QueueDefinition& definition);
  void update_queue(const v1::QueueDefinition& definition);
  void remove_queue(QueueId id);
  void add_binding(const v1::BindingDefinition& definition);
  void remove_binding(std::uint64_t number);

  Listener* listener_ = nullptr;
  CatalogIndex index_;
  std::string cluster_;
  std::uint64_t history_ = 0;
  std::vector<std::string> shard_nodes_;
  std::map<std::string, v1::VhostDefinition, std::less<>> vhosts_;
  std::map<std::string, std::size_t, std::less<>> queues_by_vhost_;  // queue counts
  Policies policies_;
  Users users_;
  std::map<Key, v1::ExchangeDefinition> exchanges_;
  std::map<Key, std::shared_ptr<v1::QueueDefinition>> queues_;
  std::unordered_map<QueueId, std::shared_ptr<v1::QueueDefinition>> queues_by_id_;
  std::map<std::uint64_t, v1::BindingDefinition> bindings_;
  std::unordered_map<std::string, std::uint64_t> binding_numbers_;  // by binding_identity()
  Numbers bindings_by_exchange_;
  Numbers bindings_by_queue_;
  Numbers bindings_by_to_exchange_;
  std::map<std::string, std::map<QueueId, bool>> owned_queues_;  // by router id
  std::uint64_t next_queue_id_ = 1;
  std::uint64_t next_binding_number_ = 1;
};

/// Returns a map key built from the binding's virtual host, source, destination, routing key and
/// arguments. The binding number is excluded.
std::string binding_identity(const v1::BindingDefinition& binding);
/// Serializes `arguments` deterministically, for comparison.
std::string canonical_arguments(
    const google::protobuf::Map<std::string, v1::FieldValue>& arguments);
/// The virtual host that always exists.
inline constexpr std::string_view kDefaultVhost = "/";
/// Name prefix reserved for the broker.
inline constexpr std::string_view kReservedNamePrefix = "amq.";
/// Prefix of server-generated queue names.
inline constexpr std::string_view kGeneratedNamePrefix = "amq.gen-";

}  // namespace segue
