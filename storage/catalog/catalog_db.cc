#include "storage/catalog/catalog_db.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <utility>

#include "common/catalog/catalog_epochs.h"
#include "storage/catalog/catalog_image.h"
#include "storage/catalog/catalog_schema.h"
#include "storage/catalog/catalog_sqlite.h"
#include "storage/io/posix_file_system.h"

namespace segue::storage {

namespace {

constexpr std::uint64_t kVersionOfPolicies = 3;
constexpr std::uint64_t kVersionOfUsers = 4;
constexpr std::uint64_t kVersionOfEpochs = 5;
constexpr std::uint64_t kVersionOfLayout = 6;

std::string arguments_bytes(const google::protobuf::Map<std::string, v1::FieldValue>& arguments) {
  if (arguments.empty()) return {};
  v1::FieldTable table;
  *table.mutable_fields() = arguments;
  return table.SerializeAsString();
}

bool read_arguments(CatalogRowReader& row, google::protobuf::Map<std::string, v1::FieldValue>& to) {
  v1::FieldTable table;
  if (!row.parse(table)) return false;
  to = std::move(*table.mutable_fields());
  return true;
}

class SqliteCatalogDb final : public CatalogDb {
 public:
  explicit SqliteCatalogDb(std::unique_ptr<CatalogSqlite> database)
      : database_(std::move(database)) {}

  /// Creates the tables in an empty file, or checks that the file is a catalog.
  Status prepare();
  /// Calls prepare(), then upgrades an older schema to the current version.
  Status prepare_for_writing();
  /// Runs a full integrity check without writing.
  Status verify();

  Result<PackedEntries> load() override;
  Status apply(std::span<const v1::CatalogEntry> entries) override;
  Status replace_all(const PackedEntries& snapshot, CatalogIndex index) override;
  CatalogIndex applied() const override { return head_.applied; }

 private:
  /// Cluster-wide settings and counters, stored as the only row of the table `cluster`.
  struct Head {
    std::string cluster;
    std::uint64_t shard_count = 0;
    std::uint64_t history = 0;
    CatalogIndex applied;
    std::uint64_t last_queue_id = 0;
    std::uint64_t last_binding_number = 0;
  };

  Status create();
  Status check_file();
  /// Applies the schema changes of all versions after `from`.
  Status upgrade(std::uint64_t from);
  Status load_layout(SnapshotWriter& snapshot);
  Status load_policies(SnapshotWriter& snapshot, bool is_operator);
  Status load_vhosts(SnapshotWriter& snapshot);
  Status load_users(SnapshotWriter& snapshot);
  Status load_user_settings(std::map<std::string, v1::StoredUserSettings>& by_user);
  Status load_epochs_and_nodes(SnapshotWriter& snapshot);
  Status load_head(Head& head);
  Status save_head();
  /// Runs `body` in a transaction. On failure, rolls back both the database and `head_`.
  Status transaction(const std::function<Status()>& body);
  Status apply_changes(const v1::CatalogEntry& entry);
  Status apply_change(const v1::CatalogChange& change);
  Status insert(const v1::ExchangeDefinition& exchange);
  Status insert(const v1::QueueDefinition& queue);
  Status insert(const v1::BindingDefinition& binding);
  Status insert_layout(const std::string& name, const v1::CatalogChange& change);
  Status insert(const v1::CatalogEpoch& epoch);
  Status insert_awaited(const std::string& node);
  Status insert(const v1::PolicyDefinition& policy);
  Status insert(const v1::VhostDefinition& vhost);
  Status insert(const v1::UserDefinition& user);
  Status insert(const v1::PermissionDefinition& permission);
  Status erase(const char* sql, std::uint64_t number);
  Status erase(const v1::ExchangeKey& key);
  Status erase(const v1::PolicyKey& key);
  Status erase(const v1::PermissionKey& key);
  Status erase(const char* sql, const std::string& text);

  std::unique_ptr<CatalogSqlite> database_;
  Head head_;
  std::uint64_t version_ = kCatalogSchemaVersion;
  bool has_user_tags_ = true;  // false until an older file is upgraded
};

Status SqliteCatalogDb::prepare() {
  auto objects = database_->number("SELECT count(*) FROM sqlite_schema");
  if (!objects.is_ok()) return objects.status();
  if (*objects == 0) return create();
  SEGUE_RETURN_IF_ERROR(check_file());
  return load_head(head_);
}

Status SqliteCatalogDb::prepare_for_writing() {
  SEGUE_RETURN_IF_ERROR(prepare());
  SEGUE_RETURN_IF_ERROR(
      database_->execute(kCatalogSchemaOfOperatorPolicies, "creating the tables"));
  if (version_ == kCatalogSchemaVersion && has_user_tags_) return {};
  SEGUE_RETURN_IF_ERROR(transaction([this] { return upgrade(version_); }));
  version_ = kCatalogSchemaVersion;
  has_user_tags_ = true;
  return {};
}

Status SqliteCatalogDb::upgrade(std::uint64_t from) {
  if (from < kVersionOfPolicies) {
    SEGUE_RETURN_IF_ERROR(database_->execute(kCatalogSchemaOfPolicies, "creating the tables"));
  }
  if (from < kVersionOfUsers) {
    SEGUE_RETURN_IF_ERROR(database_->execute(kCatalogSchemaOfUsers, "creating the tables"));
  }
  if (from < kVersionOfEpochs) {
    SEGUE_RETURN_IF_ERROR(database_->execute(kCatalogSchemaOfEpochs, "creating the tables"));
  }
  if (from < kVersionOfLayout) {
    SEGUE_RETURN_IF_ERROR(database_->execute(kCatalogSchemaOfLayout, "creating the tables"));
  }
  SEGUE_RETURN_IF_ERROR(database_->execute(kCatalogSchemaOfUserTags, "creating the tables"));
  const std::string version = "PRAGMA user_version=" + std::to_string(kCatalogSchemaVersion);
  return database_->execute(version.c_str(), "setting the schema version");
}

Status SqliteCatalogDb::verify() {
  auto objects = database_->number("SELECT count(*) FROM sqlite_schema");
  if (!objects.is_ok()) return objects.status();
  if (*objects == 0) return database_->damaged("has no tables");
  SEGUE_RETURN_IF_ERROR(check_file());
  SEGUE_RETURN_IF_ERROR(database_->check_structure(true));
  return load_head(head_);
}

Status SqliteCatalogDb::create() {
  Status created = transaction([this] {
    SEGUE_RETURN_IF_ERROR(database_->execute(kCatalogSchema, "creating the tables"));
    const std::string id = "PRAGMA application_id=" + std::to_string(kCatalogApplicationId);
    SEGUE_RETURN_IF_ERROR(database_->execute(id.c_str(), "setting the application id"));
    return upgrade(kOldestCatalogSchemaVersion);
  });
  if (!created.is_ok()) return created;
  // SQLite syncs the file's contents, but not its directory entry.
  return PosixFileSystem().sync_directory(parent_of(database_->path()));
}

Status SqliteCatalogDb::check_file() {
  auto id = database_->number("PRAGMA application_id");
  if (!id.is_ok()) return id.status();
  if (*id != static_cast<std::uint64_t>(kCatalogApplicationId)) {
    return Status(Code::kCorruption,
                  database_->path() + ": is a SQLite file, but not a Segue catalog");
  }
  auto version = database_->number("PRAGMA user_version");
  if (!version.is_ok()) return version.status();
  if (*version < kOldestCatalogSchemaVersion || *version > kCatalogSchemaVersion) {
    return Status(Code::kInvalidConfig,
                  fmt::format("{}: has format version {}, but this program reads versions {} to {}",
                              database_->path(), *version, kOldestCatalogSchemaVersion,
                              kCatalogSchemaVersion));
  }
  version_ = *version;
  auto tables = database_->number("SELECT count(*) FROM sqlite_schema WHERE name = 'user_tags'");
  if (!tables.is_ok()) return tables.status();
  has_user_tags_ = *tables != 0;
  return database_->check_structure();
}

Status SqliteCatalogDb::load_head(Head& head) {
  bool found = false;
  // A file that has not been upgraded lacks the `history` column.
  const bool has_history = version_ >= kVersionOfUsers;
  const char* const select =
      has_history ? "SELECT name, shard_count, applied_index, last_queue_id, last_binding_number, "
                    "history, checksum FROM cluster"
                  : "SELECT name, shard_count, applied_index, last_queue_id, last_binding_number, "
                    "checksum FROM cluster";
  SEGUE_RETURN_IF_ERROR(database_->each_row(select, "cluster", [&](CatalogRowReader& row) {
    found = true;
    head.cluster = row.text();
    head.shard_count = row.number();
    head.applied = CatalogIndex{row.number()};
    head.last_queue_id = row.number();
    head.last_binding_number = row.number();
    if (has_history) head.history = row.number();
    return true;
  }));
  return found ? Status() : database_->damaged("table cluster is empty");
}

Status SqliteCatalogDb::save_head() {
  auto save = database_->statement(
      "INSERT OR REPLACE INTO cluster (only_row, name, shard_count, applied_index, last_queue_id, "
      "last_binding_number, history, checksum) VALUES (1, ?, ?, ?, ?, ?, ?, ?)");
  if (!save.is_ok()) return save.status();
  CatalogRowWriter row(*save);
  row << head_.cluster << head_.shard_count << head_.applied.value << head_.last_queue_id
      << head_.last_binding_number << head_.history;
  row.end();
  return database_->run(*save, "writing table cluster");
}

Status SqliteCatalogDb::transaction(const std::function<Status()>& body) {
  const Head before = head_;
  SEGUE_RETURN_IF_ERROR(database_->begin());
  Status status = body();
  if (status.is_ok()) status = save_head();
  if (status.is_ok()) status = database_->commit();
  if (status.is_ok()) return status;
  head_ = before;
  database_->roll_back();
  return status;
}

// ---- changes

Status SqliteCatalogDb::apply(std::span<const v1::CatalogEntry> entries) {
  return transaction([&]() -> Status {
    for (const v1::CatalogEntry& entry : entries) {
      if (entry.index() <= head_.applied.value) continue;
      SEGUE_RETURN_IF_ERROR(apply_changes(entry));
      head_.applied = CatalogIndex{entry.index()};
    }
    return {};
  });
}

Status SqliteCatalogDb::replace_all(const PackedEntries& snapshot, CatalogIndex index) {
  return transaction([&]() -> Status {
    SEGUE_RETURN_IF_ERROR(database_->execute(
        "DELETE FROM shards; DELETE FROM exchanges; DELETE FROM queues; DELETE FROM bindings; "
        "DELETE FROM policies; DELETE FROM vhosts; DELETE FROM users; DELETE FROM permissions; "
        "DELETE FROM operator_policies; "
        "DELETE FROM epochs; DELETE FROM awaited_nodes; DELETE FROM layout",
        "emptying the tables"));
    head_ = {};
    for (const v1::CatalogEntry& entry : snapshot) SEGUE_RETURN_IF_ERROR(apply_changes(entry));
    head_.applied = index;
    return {};
  });
}

Status SqliteCatalogDb::apply_changes(const v1::CatalogEntry& entry) {
  for (const v1::CatalogChange& change : entry.changes()) {
    SEGUE_RETURN_IF_ERROR(apply_change(change));
  }
  return {};
}

Status SqliteCatalogDb::apply_change(const v1::CatalogChange& change) {
  switch (change.kind_case()) {
    case v1::CatalogChange::kClusterCreated:
      head_.cluster = change.cluster_created().cluster();
      head_.shard_count = change.cluster_created().shard_count();
      head_.history = change.cluster_created().history();
      return {};
    case v1::CatalogChange::kShardAssigned:
      SEGUE_RETURN_IF_ERROR(
          erase("DELETE FROM shards WHERE shard = ?", change.shard_assigned().shard()));
      return insert_layout(fmt::format("shard {:04}", change.shard_assigned().shard()), change);
    case v1::CatalogChange::kNodeSet:
      return insert_layout("node " + change.node_set().id(), change);
    case v1::CatalogChange::kRoutersSet:
      return insert_layout("routers", change);
    case v1::CatalogChange::kEpochStarted:
      return insert(change.epoch_started());
    case v1::CatalogChange::kNodeAwaited:
      return insert_awaited(change.node_awaited());
    case v1::CatalogChange::kNodeJoined:
      return erase("DELETE FROM awaited_nodes WHERE node = ?", change.node_joined());
    case v1::CatalogChange::kExchangeCreated:
      return insert(change.exchange_created());
    case v1::CatalogChange::kExchangeDeleted:
      return erase(change.exchange_deleted());
    case v1::CatalogChange::kQueueCreated:
      head_.last_queue_id = std::max(head_.last_queue_id, change.queue_created().id());
      return insert(change.queue_created());
    case v1::CatalogChange::kQueueUpdated:
      return insert(change.queue_updated());
    case v1::CatalogChange::kQueueDeleted:
      return erase("DELETE FROM queues WHERE id = ?", change.queue_deleted());
    case v1::CatalogChange::kBindingCreated:
      head_.last_binding_number =
          std::max(head_.last_binding_number, change.binding_created().number());
      return insert(change.binding_created());
    case v1::CatalogChange::kBindingDeleted:
      return erase("DELETE FROM bindings WHERE number = ?", change.binding_deleted());
    case v1::CatalogChange::kNumbersUsed:
      head_.last_queue_id = std::max(head_.last_queue_id, change.numbers_used().last_queue_id());
      head_.last_binding_number =
          std::max(head_.last_binding_number, change.numbers_used().last_binding_number());
      return {};
    case v1::CatalogChange::kPolicySet:
      return insert(change.policy_set());
    case v1::CatalogChange::kPolicyDeleted:
      return erase(change.policy_deleted());
    case v1::CatalogChange::kVhostSet:
      return insert(change.vhost_set());
    case v1::CatalogChange::kVhostDeleted:
      return erase("DELETE FROM vhosts WHERE name = ?", change.vhost_deleted());
    case v1::CatalogChange::kUserSet:
      return insert(change.user_set());
    case v1::CatalogChange::kUserDeleted:
      return erase("DELETE FROM users WHERE name = ?", change.user_deleted());
    case v1::CatalogChange::kPermissionSet:
      return insert(change.permission_set());
    case v1::CatalogChange::kPermissionDeleted:
      return erase(change.permission_deleted());
    case v1::CatalogChange::kNodeForgotten:
    case v1::CatalogChange::KIND_NOT_SET:
      return {};
  }
  return {};
}

Status SqliteCatalogDb::insert_layout(const std::string& name, const v1::CatalogChange& change) {
  auto into = database_->statement(
      "INSERT OR REPLACE INTO layout (name, record, checksum) VALUES (?, ?, ?)");
  if (!into.is_ok()) return into.status();
  CatalogRowWriter row(*into);
  row << name;
  row.blob(change.SerializeAsString()).end();
  return database_->run(*into, "writing table layout");
}

Status SqliteCatalogDb::insert(const v1::CatalogEpoch& epoch) {
  auto into = database_->statement(
      "INSERT OR REPLACE INTO epochs (first_index, id, skipped_queue_id, first_queue_id, checksum) "
      "VALUES (?, ?, ?, ?, ?)");
  if (!into.is_ok()) return into.status();
  CatalogRowWriter row(*into);
  row << epoch.first_index() << epoch.id() << epoch.skipped_queue_id() << epoch.first_queue_id();
  row.end();
  SEGUE_RETURN_IF_ERROR(database_->run(*into, "writing table epochs"));
  return erase(
      "DELETE FROM epochs WHERE first_index <= "
      "(SELECT first_index FROM epochs ORDER BY first_index DESC LIMIT 1 OFFSET ?)",
      CatalogEpochs::kMaxEpochs);
}

Status SqliteCatalogDb::insert_awaited(const std::string& node) {
  auto into =
      database_->statement("INSERT OR REPLACE INTO awaited_nodes (node, checksum) VALUES (?, ?)");
  if (!into.is_ok()) return into.status();
  CatalogRowWriter row(*into);
  row << node;
  row.end();
  return database_->run(*into, "writing table awaited_nodes");
}

Status SqliteCatalogDb::insert(const v1::ExchangeDefinition& exchange) {
  auto into = database_->statement(
      "INSERT OR REPLACE INTO exchanges (vhost, name, type, durable, auto_delete, internal, "
      "arguments, "
      "checksum) VALUES (?, ?, ?, ?, ?, ?, ?, ?)");
  if (!into.is_ok()) return into.status();
  CatalogRowWriter row(*into);
  row << exchange.vhost() << exchange.name() << exchange.type() << std::uint64_t{exchange.durable()}
      << std::uint64_t{exchange.auto_delete()} << std::uint64_t{exchange.internal()};
  row.blob(arguments_bytes(exchange.arguments())).end();
  return database_->run(*into, "writing table exchanges");
}

Status SqliteCatalogDb::insert(const v1::QueueDefinition& queue) {
  auto into = database_->statement(
      "INSERT OR REPLACE INTO queues (id, vhost, name, shard, durable, exclusive, auto_delete, "
      "owner, "
      "arguments, checksum) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)");
  if (!into.is_ok()) return into.status();
  CatalogRowWriter row(*into);
  row << queue.id() << queue.vhost() << queue.name() << std::uint64_t{queue.shard()}
      << std::uint64_t{queue.durable()} << std::uint64_t{queue.exclusive()}
      << std::uint64_t{queue.auto_delete()};
  row.blob(queue.has_owner() ? queue.owner().SerializeAsString() : std::string());
  v1::StoredQueueArguments stored;
  *stored.mutable_arguments() = queue.arguments();
  stored.set_default_delivery_limit(queue.default_delivery_limit());
  row.blob(stored.SerializeAsString()).end();
  return database_->run(*into, "writing table queues");
}

Status SqliteCatalogDb::insert(const v1::BindingDefinition& binding) {
  auto into = database_->statement(
      "INSERT OR REPLACE INTO bindings (number, vhost, exchange, queue, to_exchange, "
      "routing_key, arguments, checksum) VALUES (?, ?, ?, ?, ?, ?, ?, ?)");
  if (!into.is_ok()) return into.status();
  CatalogRowWriter row(*into);
  row << binding.number() << binding.vhost() << binding.exchange() << binding.queue()
      << binding.to_exchange() << binding.routing_key();
  row.blob(arguments_bytes(binding.arguments())).end();
  return database_->run(*into, "writing table bindings");
}

Status SqliteCatalogDb::insert(const v1::PolicyDefinition& policy) {
  auto into = database_->statement(
      policy.is_operator() ? "INSERT OR REPLACE INTO operator_policies VALUES (?, ?, ?, ?, ?, ?, ?)"
                           : "INSERT OR REPLACE INTO policies VALUES (?, ?, ?, ?, ?, ?, ?)");
  if (!into.is_ok()) return into.status();
  v1::StoredPolicy stored;
  *stored.mutable_definition() = policy.definition();
  stored.set_no_inherit(policy.no_inherit());
  CatalogRowWriter row(*into);
  row << policy.vhost() << policy.name() << policy.pattern() << policy.apply_to()
      << static_cast<std::uint64_t>(std::int64_t{policy.priority()});
  row.blob(stored.SerializeAsString()).end();
  return database_->run(*into, "writing table policies");
}

Status SqliteCatalogDb::insert(const v1::VhostDefinition& vhost) {
  auto into = database_->statement(
      "INSERT OR REPLACE INTO vhosts (name, limits, checksum) VALUES (?, ?, ?)");
  if (!into.is_ok()) return into.status();
  v1::VhostDefinition limits = vhost;
  limits.clear_name();
  CatalogRowWriter row(*into);
  row << vhost.name();
  row.blob(limits.SerializeAsString()).end();
  return database_->run(*into, "writing table vhosts");
}

Status SqliteCatalogDb::insert(const v1::UserDefinition& user) {
  auto into = database_->statement(
      "INSERT OR REPLACE INTO users (name, password_hash, administrator, checksum) "
      "VALUES (?, ?, ?, ?)");
  if (!into.is_ok()) return into.status();
  CatalogRowWriter row(*into);
  row << user.name() << user.password_hash() << std::uint64_t{user.administrator()};
  row.end();
  SEGUE_RETURN_IF_ERROR(database_->run(*into, "writing table users"));
  into = database_->statement(
      "INSERT OR REPLACE INTO user_tags (user, tags, checksum) VALUES (?, ?, ?)");
  if (!into.is_ok()) return into.status();
  v1::StoredUserSettings settings;
  *settings.mutable_tags() = user.tags();
  if (user.has_max_connections()) settings.set_max_connections(user.max_connections());
  if (user.has_max_channels()) settings.set_max_channels(user.max_channels());
  CatalogRowWriter tags_row(*into);
  tags_row << user.name();
  tags_row.blob(settings.SerializeAsString()).end();
  return database_->run(*into, "writing table user_tags");
}

Status SqliteCatalogDb::insert(const v1::PermissionDefinition& permission) {
  auto into = database_->statement(
      "INSERT OR REPLACE INTO permissions (vhost, user, configure, write, read, checksum) "
      "VALUES (?, ?, ?, ?, ?, ?)");
  if (!into.is_ok()) return into.status();
  CatalogRowWriter row(*into);
  row << permission.vhost() << permission.user() << permission.configure() << permission.write()
      << permission.read();
  row.end();
  return database_->run(*into, "writing table permissions");
}

Status SqliteCatalogDb::erase(const char* sql, std::uint64_t number) {
  auto from = database_->statement(sql);
  if (!from.is_ok()) return from.status();
  database_->bind(*from, 1, number);
  return database_->run(*from, "deleting a row");
}

Status SqliteCatalogDb::erase(const v1::ExchangeKey& key) {
  auto from = database_->statement("DELETE FROM exchanges WHERE vhost = ? AND name = ?");
  if (!from.is_ok()) return from.status();
  CatalogRowWriter row(*from);
  row << key.vhost() << key.name();
  return database_->run(*from, "deleting an exchange");
}

Status SqliteCatalogDb::erase(const v1::PolicyKey& key) {
  auto from = database_->statement(
      key.is_operator() ? "DELETE FROM operator_policies WHERE vhost = ? AND name = ?"
                        : "DELETE FROM policies WHERE vhost = ? AND name = ?");
  if (!from.is_ok()) return from.status();
  CatalogRowWriter row(*from);
  row << key.vhost() << key.name();
  return database_->run(*from, "deleting a policy");
}

Status SqliteCatalogDb::erase(const v1::PermissionKey& key) {
  auto from = database_->statement("DELETE FROM permissions WHERE vhost = ? AND user = ?");
  if (!from.is_ok()) return from.status();
  CatalogRowWriter row(*from);
  row << key.vhost() << key.user();
  return database_->run(*from, "deleting a permission");
}

Status SqliteCatalogDb::erase(const char* sql, const std::string& text) {
  auto from = database_->statement(sql);
  if (!from.is_ok()) return from.status();
  CatalogRowWriter row(*from);
  row << text;
  return database_->run(*from, "deleting a row");
}

// ---- load

Status SqliteCatalogDb::load_layout(SnapshotWriter& snapshot) {
  return database_->each_row(
      "SELECT name, record, checksum FROM layout ORDER BY name", "layout",
      [&](CatalogRowReader& row) { return !row.text().empty() && row.parse(*snapshot.add()); });
}

Status SqliteCatalogDb::load_policies(SnapshotWriter& snapshot, bool is_operator) {
  return database_->each_row(
      is_operator ? "SELECT vhost, name, pattern, apply_to, priority, definition, checksum "
                    "FROM operator_policies ORDER BY vhost, name"
                  : "SELECT vhost, name, pattern, apply_to, priority, definition, checksum "
                    "FROM policies ORDER BY vhost, name",
      is_operator ? "operator_policies" : "policies", [&](CatalogRowReader& row) {
        v1::PolicyDefinition& policy = *snapshot.add()->mutable_policy_set();
        policy.set_is_operator(is_operator);
        policy.set_vhost(row.text());
        policy.set_name(row.text());
        policy.set_pattern(row.text());
        policy.set_apply_to(row.text());
        policy.set_priority(static_cast<std::int32_t>(static_cast<std::int64_t>(row.number())));
        v1::StoredPolicy stored;
        if (!row.parse(stored)) return false;
        *policy.mutable_definition() = stored.definition();
        policy.set_no_inherit(stored.no_inherit());
        return true;
      });
}

Status SqliteCatalogDb::load_vhosts(SnapshotWriter& snapshot) {
  return database_->each_row("SELECT name, limits, checksum FROM vhosts ORDER BY name", "vhosts",
                             [&](CatalogRowReader& row) {
                               v1::VhostDefinition vhost;
                               const std::string name = row.text();
                               if (!row.parse(vhost)) return false;
                               vhost.set_name(name);
                               *snapshot.add()->mutable_vhost_set() = std::move(vhost);
                               return true;
                             });
}

Status SqliteCatalogDb::load_user_settings(std::map<std::string, v1::StoredUserSettings>& by_user) {
  return database_->each_row("SELECT user, tags, checksum FROM user_tags", "user_tags",
                             [&](CatalogRowReader& row) { return row.parse(by_user[row.text()]); });
}

Status SqliteCatalogDb::load_users(SnapshotWriter& snapshot) {
  std::map<std::string, v1::StoredUserSettings> by_user;
  if (has_user_tags_) SEGUE_RETURN_IF_ERROR(load_user_settings(by_user));
  SEGUE_RETURN_IF_ERROR(database_->each_row(
      "SELECT name, password_hash, administrator, checksum FROM users ORDER BY name", "users",
      [&](CatalogRowReader& row) {
        v1::UserDefinition& user = *snapshot.add()->mutable_user_set();
        user.set_name(row.text());
        user.set_password_hash(row.text());
        user.set_administrator(row.number() != 0);
        const v1::StoredUserSettings& settings = by_user[user.name()];
        *user.mutable_tags() = settings.tags();
        if (settings.has_max_connections()) user.set_max_connections(settings.max_connections());
        if (settings.has_max_channels()) user.set_max_channels(settings.max_channels());
        return true;
      }));
  return database_->each_row(
      "SELECT vhost, user, configure, write, read, checksum FROM permissions ORDER BY vhost, user",
      "permissions", [&](CatalogRowReader& row) {
        v1::PermissionDefinition& permission = *snapshot.add()->mutable_permission_set();
        permission.set_vhost(row.text());
        permission.set_user(row.text());
        permission.set_configure(row.text());
        permission.set_write(row.text());
        permission.set_read(row.text());
        return true;
      });
}

Status SqliteCatalogDb::load_epochs_and_nodes(SnapshotWriter& snapshot) {
  SEGUE_RETURN_IF_ERROR(database_->each_row(
      "SELECT first_index, id, skipped_queue_id, first_queue_id, checksum FROM epochs "
      "ORDER BY first_index",
      "epochs", [&](CatalogRowReader& row) {
        v1::CatalogEpoch& epoch = *snapshot.add()->mutable_epoch_started();
        epoch.set_first_index(row.number());
        epoch.set_id(row.number());
        epoch.set_skipped_queue_id(row.number());
        epoch.set_first_queue_id(row.number());
        return true;
      }));
  return database_->each_row("SELECT node, checksum FROM awaited_nodes ORDER BY node",
                             "awaited_nodes", [&](CatalogRowReader& row) {
                               snapshot.add()->set_node_awaited(row.text());
                               return true;
                             });
}

Result<PackedEntries> SqliteCatalogDb::load() {
  SEGUE_RETURN_IF_ERROR(load_head(head_));
  SnapshotWriter snapshot(head_.applied);
  if (head_.shard_count > 0) {
    v1::ClusterCreated& created = *snapshot.add()->mutable_cluster_created();
    created.set_cluster(head_.cluster);
    created.set_shard_count(static_cast<std::uint32_t>(head_.shard_count));
    created.set_history(head_.history);
  }
  SEGUE_RETURN_IF_ERROR(
      database_->each_row("SELECT shard, node, checksum FROM shards ORDER BY shard", "shards",
                          [&](CatalogRowReader& row) {
                            v1::ShardPlacement& shard = *snapshot.add()->mutable_shard_assigned();
                            shard.set_shard(static_cast<std::uint32_t>(row.number()));
                            shard.set_node(row.text());
                            return true;
                          }));
  if (version_ >= kVersionOfLayout) SEGUE_RETURN_IF_ERROR(load_layout(snapshot));
  const bool has_policies = version_ >= kVersionOfPolicies;
  if (has_policies) SEGUE_RETURN_IF_ERROR(load_vhosts(snapshot));
  SEGUE_RETURN_IF_ERROR(database_->each_row(
      "SELECT vhost, name, type, durable, auto_delete, internal, arguments, checksum FROM "
      "exchanges "
      "ORDER BY vhost, name",
      "exchanges", [&](CatalogRowReader& row) {
        v1::ExchangeDefinition& exchange = *snapshot.add()->mutable_exchange_created();
        exchange.set_vhost(row.text());
        exchange.set_name(row.text());
        exchange.set_type(row.text());
        exchange.set_durable(row.number() != 0);
        exchange.set_auto_delete(row.number() != 0);
        exchange.set_internal(row.number() != 0);
        return read_arguments(row, *exchange.mutable_arguments());
      }));
  SEGUE_RETURN_IF_ERROR(database_->each_row(
      "SELECT id, vhost, name, shard, durable, exclusive, auto_delete, owner, arguments, checksum "
      "FROM queues ORDER BY id",
      "queues", [&](CatalogRowReader& row) {
        v1::QueueDefinition& queue = *snapshot.add()->mutable_queue_created();
        queue.set_id(row.number());
        queue.set_vhost(row.text());
        queue.set_name(row.text());
        queue.set_shard(static_cast<std::uint32_t>(row.number()));
        queue.set_durable(row.number() != 0);
        queue.set_exclusive(row.number() != 0);
        queue.set_auto_delete(row.number() != 0);
        const std::string owner = row.text();
        if (!owner.empty() && !queue.mutable_owner()->ParseFromString(owner)) return false;
        v1::StoredQueueArguments stored;
        if (!row.parse(stored)) return false;
        *queue.mutable_arguments() = std::move(*stored.mutable_arguments());
        queue.set_default_delivery_limit(stored.default_delivery_limit());
        return true;
      }));
  SEGUE_RETURN_IF_ERROR(database_->each_row(
      "SELECT number, vhost, exchange, queue, to_exchange, routing_key, arguments, checksum FROM "
      "bindings ORDER BY number",
      "bindings", [&](CatalogRowReader& row) {
        v1::BindingDefinition& binding = *snapshot.add()->mutable_binding_created();
        binding.set_number(row.number());
        binding.set_vhost(row.text());
        binding.set_exchange(row.text());
        binding.set_queue(row.text());
        binding.set_to_exchange(row.text());
        binding.set_routing_key(row.text());
        return read_arguments(row, *binding.mutable_arguments());
      }));
  if (has_policies) SEGUE_RETURN_IF_ERROR(load_policies(snapshot, false));
  // A file that only older programs have written lacks this table.
  const auto operator_tables =
      database_->number("SELECT count(*) FROM sqlite_schema WHERE name = 'operator_policies'");
  if (!operator_tables.is_ok()) return operator_tables.status();
  if (*operator_tables > 0) SEGUE_RETURN_IF_ERROR(load_policies(snapshot, true));
  if (version_ >= kVersionOfUsers) SEGUE_RETURN_IF_ERROR(load_users(snapshot));
  if (version_ >= kVersionOfEpochs) SEGUE_RETURN_IF_ERROR(load_epochs_and_nodes(snapshot));
  if (head_.last_queue_id > 0 || head_.last_binding_number > 0) {
    v1::NumbersUsed& used = *snapshot.add()->mutable_numbers_used();
    used.set_last_queue_id(head_.last_queue_id);
    used.set_last_binding_number(head_.last_binding_number);
  }
  return snapshot.finish();
}

}  // namespace

Result<std::unique_ptr<CatalogDb>> CatalogDb::open(const std::string& path, const Fatal& fatal) {
  SEGUE_RETURN_IF_ERROR(make_empty_file(path));
  auto database = CatalogSqlite::open(path, fatal);
  if (!database.is_ok()) return database.status();
  auto catalog = std::make_unique<SqliteCatalogDb>(std::move(*database));
  SEGUE_RETURN_IF_ERROR(catalog->prepare_for_writing());
  return std::unique_ptr<CatalogDb>(std::move(catalog));
}

Result<std::unique_ptr<CatalogDb>> CatalogDb::open_image(const std::string& path,
                                                         std::string_view bytes) {
  auto database = CatalogSqlite::open_image(path, bytes);
  if (!database.is_ok()) return database.status();
  auto catalog = std::make_unique<SqliteCatalogDb>(std::move(*database));
  SEGUE_RETURN_IF_ERROR(catalog->verify());
  return std::unique_ptr<CatalogDb>(std::move(catalog));
}

Result<PackedEntries> CatalogDb::peek(FileSystem& files, const std::string& path) {
  if (!files.exists(path)) return PackedEntries();
  auto image = read_catalog_image(files, path, DamagedCatalogLog::kTreatAsEnd);
  if (!image.is_ok()) return image.status();
  if (image->bytes.empty()) return PackedEntries();
  auto database = CatalogSqlite::open_image(path, image->bytes);
  if (!database.is_ok()) return database.status();
  std::string().swap(image->bytes);  // the database has its own copy
  auto objects = (*database)->number("SELECT count(*) FROM sqlite_schema");
  if (!objects.is_ok()) return objects.status();
  if (*objects == 0) return PackedEntries();
  SqliteCatalogDb catalog(std::move(*database));
  SEGUE_RETURN_IF_ERROR(catalog.prepare());
  return catalog.load();
}

Status copy_catalog(const std::string& from, const std::string& to) {
  // A failed sync affects only the copy, so it must not terminate the process.
  auto database = CatalogSqlite::open(from, [](const Status&) {});
  if (!database.is_ok()) return database.status();
  SEGUE_RETURN_IF_ERROR(make_empty_file(to));
  return (*database)->copy_to(to);
}

}  // namespace segue::storage
