#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "common/config/config.h"
#include "common/http_client/http_client.h"
#include "common/json/reader/json_input.h"
#include "node/cluster/replication/record_store.h"

namespace segue::node {

/// The result of reading all keys of a cluster, with what is needed to notice a later change.
struct EtcdSnapshot {
  StoredRecords records;
  std::uint64_t key_count = 0;  // includes keys that are not records
  /// The key that was written last, with its revision and value.
  std::uint64_t newest_revision = 0;
  std::string newest_key;
  std::string newest_value;
};

/// A blocking client of etcd's v3 JSON gateway. It stores each shard's record under the key
/// `<prefix>/<cluster>/shards/<number>`. Only cancel() is thread-safe.
class EtcdClient {
 public:
  /// Does not connect yet. Requires at least one endpoint.
  EtcdClient(EtcdConfig config, std::string cluster);

  /// Applies each of `swaps` independently, and then returns a linearizable snapshot of all
  /// records. One HTTP request carries up to 2,048 swaps and 512 records. Each request may take
  /// `timeout` plus 1 ms per swap. Without swaps, etcd sends the records only if they have changed
  /// since the previous call.
  ///
  /// Starts with the endpoint that worked last, and tries each endpoint at most once. Returns
  /// ACCESS_REFUSED if etcd rejects the user, and otherwise TIMEOUT or IO_ERROR. After an error,
  /// any swap may still take effect. A swap may be sent more than once, so a record must never
  /// return to an earlier value.
  Result<StoredRecords> exchange(const std::vector<RecordSwap>& swaps,
                                 Duration timeout = kMinStoreTimeout);

  /// Makes the running exchange() call and all later ones fail immediately.
  void cancel() { stop_.request_stop(); }

 private:
  Result<StoredRecords> exchange_once(const std::vector<RecordSwap>& swaps);
  /// Reads all records, in a transaction that starts with `operations`.
  Result<StoredRecords> read_after(std::vector<std::string> operations);
  /// Runs a transaction. If etcd requires a login, logs in and retries once.
  Result<JsonValue> transact(const std::string& request);
  Status log_in();
  Result<JsonValue> call(std::string_view path, const std::string& request,
                         std::chrono::milliseconds timeout);

  const EtcdConfig config_;
  const std::string key_prefix_;  // ends with a slash
  HttpClient http_;
  std::stop_source stop_;
  std::chrono::milliseconds timeout_{};  // per request of the running exchange()
  std::size_t endpoint_ = 0;             // index of the endpoint in use
  std::string token_;                    // empty until the first login
  EtcdSnapshot last_;                    // from the last complete read
};

}  // namespace segue::node
