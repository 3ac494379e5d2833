#pragma once

namespace segue::storage {

/// The schema version of catalog.db, stored in `PRAGMA user_version`. Version 2 added
/// exchange-to-exchange bindings. Version 3 added policies and virtual hosts. Version 4 added
/// users, permissions and `history`, an id that tells separately created catalogs apart.
/// Version 5 added epochs and awaited nodes. Version 6 added placement records and members.
inline constexpr int kCatalogSchemaVersion = 6;
/// The oldest readable version. Opening a file for writing upgrades it to kCatalogSchemaVersion.
inline constexpr int kOldestCatalogSchemaVersion = 2;
/// Identifies a SQLite file as a Segue catalog ("SGCT"). Stored in `PRAGMA application_id`.
inline constexpr int kCatalogApplicationId = 0x53474354;

/// The version 2 schema. Names and numbers are plain columns, and structured values such as
/// arguments are serialized protobufs. Each row ends with the XXH3-64 of its columns, because
/// SQLite does not detect corrupt values.
inline constexpr char kCatalogSchema[] = R"sql(
CREATE TABLE cluster (
  only_row INTEGER PRIMARY KEY CHECK (only_row = 1),
  name TEXT NOT NULL,
  shard_count INTEGER NOT NULL,
  applied_index INTEGER NOT NULL,
  last_queue_id INTEGER NOT NULL,
  last_binding_number INTEGER NOT NULL,
  checksum INTEGER NOT NULL
);
CREATE TABLE shards (
  shard INTEGER PRIMARY KEY,
  node TEXT NOT NULL,
  checksum INTEGER NOT NULL
);
CREATE TABLE exchanges (
  vhost TEXT NOT NULL,
  name TEXT NOT NULL,
  type TEXT NOT NULL,
  durable INTEGER NOT NULL,
  auto_delete INTEGER NOT NULL,
  internal INTEGER NOT NULL,
  arguments BLOB NOT NULL,
  checksum INTEGER NOT NULL,
  PRIMARY KEY (vhost, name)
) WITHOUT ROWID;
CREATE TABLE queues (
  id INTEGER PRIMARY KEY,
  vhost TEXT NOT NULL,
  name TEXT NOT NULL,
  shard INTEGER NOT NULL,
  durable INTEGER NOT NULL,
  exclusive INTEGER NOT NULL,
  auto_delete INTEGER NOT NULL,
  owner BLOB NOT NULL,
  arguments BLOB NOT NULL,
  checksum INTEGER NOT NULL,
  UNIQUE (vhost, name)
);
CREATE TABLE bindings (
  number INTEGER PRIMARY KEY,
  vhost TEXT NOT NULL,
  exchange TEXT NOT NULL,
  queue TEXT NOT NULL,
  to_exchange TEXT NOT NULL,
  routing_key TEXT NOT NULL,
  arguments BLOB NOT NULL,
  checksum INTEGER NOT NULL
);
)sql";

/// Upgrades version 2 to version 3.
inline constexpr char kCatalogSchemaOfPolicies[] = R"sql(
CREATE TABLE policies (
  vhost TEXT NOT NULL,
  name TEXT NOT NULL,
  pattern TEXT NOT NULL,
  apply_to TEXT NOT NULL,
  priority INTEGER NOT NULL,
  definition BLOB NOT NULL,
  checksum INTEGER NOT NULL,
  PRIMARY KEY (vhost, name)
) WITHOUT ROWID;
CREATE TABLE vhosts (
  name TEXT PRIMARY KEY,
  limits BLOB NOT NULL,
  checksum INTEGER NOT NULL
) WITHOUT ROWID;
)sql";

/// Upgrades version 3 to version 4. From version 4 on, the checksum of the `cluster` table's row
/// includes the `history` column.
inline constexpr char kCatalogSchemaOfUsers[] = R"sql(
ALTER TABLE cluster ADD COLUMN history INTEGER NOT NULL DEFAULT 0;
CREATE TABLE users (
  name TEXT PRIMARY KEY,
  password_hash TEXT NOT NULL,
  administrator INTEGER NOT NULL,
  checksum INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TABLE permissions (
  vhost TEXT NOT NULL,
  user TEXT NOT NULL,
  configure TEXT NOT NULL,
  write TEXT NOT NULL,
  read TEXT NOT NULL,
  checksum INTEGER NOT NULL,
  PRIMARY KEY (vhost, user)
) WITHOUT ROWID;
)sql";

/// Upgrades version 4 to version 5.
inline constexpr char kCatalogSchemaOfEpochs[] = R"sql(
CREATE TABLE epochs (
  first_index INTEGER PRIMARY KEY,
  id INTEGER NOT NULL,
  skipped_queue_id INTEGER NOT NULL,
  first_queue_id INTEGER NOT NULL,
  checksum INTEGER NOT NULL
);
CREATE TABLE awaited_nodes (
  node TEXT PRIMARY KEY,
  checksum INTEGER NOT NULL
) WITHOUT ROWID;
)sql";

/// Upgrades version 5 to version 6. Each row holds the latest CatalogChange for one shard, one node
/// or the list of routers. A shard stays in the older table `shards` until its record changes.
inline constexpr char kCatalogSchemaOfLayout[] = R"sql(
CREATE TABLE layout (
  name TEXT PRIMARY KEY,
  record BLOB NOT NULL,
  checksum INTEGER NOT NULL
) WITHOUT ROWID;
)sql";

/// An optional addition to version 6, which older programs ignore, so that an upgrade can be rolled
/// back. `tags` is a serialized StoredUserSettings. The trigger also runs in those programs, so a
/// new user never inherits the settings of a deleted one.
inline constexpr char kCatalogSchemaOfUserTags[] = R"sql(
CREATE TABLE user_tags (
  user TEXT PRIMARY KEY,
  tags BLOB NOT NULL,
  checksum INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TRIGGER delete_user_tags AFTER DELETE ON users BEGIN
  DELETE FROM user_tags WHERE user = old.name;
END;
)sql";

/// Another optional addition to version 6, with the columns of the table `policies`.
inline constexpr char kCatalogSchemaOfOperatorPolicies[] = R"sql(
CREATE TABLE IF NOT EXISTS operator_policies (
  vhost TEXT NOT NULL,
  name TEXT NOT NULL,
  pattern TEXT NOT NULL,
  apply_to TEXT NOT NULL,
  priority INTEGER NOT NULL,
  definition BLOB NOT NULL,
  checksum INTEGER NOT NULL,
  PRIMARY KEY (vhost, name)
) WITHOUT ROWID;
)sql";

}  // namespace segue::storage
