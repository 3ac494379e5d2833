#include "node/cluster/etcd/etcd_client.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <span>
#include <utility>

#include "common/base/check.h"
#include "common/crypto/base64.h"
#include "common/json/writer/json_output.h"

namespace segue::node {
namespace {

constexpr std::chrono::milliseconds kEtcdLoginTimeout{5000};  // etcd runs bcrypt
constexpr std::chrono::milliseconds kEtcdTimePerSwap{1};
// Each transaction costs one sync of etcd's disk, so pack many swaps into it. etcd allows 128
// operations, but for nested transactions it counts only the longest list at each level. Two levels
// therefore fit 32 groups of 64 swaps.
constexpr std::size_t kSwapsPerGroup = 64;
constexpr std::size_t kGroupsPerTransaction = 32;
constexpr std::size_t kBytesPerTransaction = 1 << 20;  // etcd allows 1.5 MiB
// Reading in pages keeps the size and duration of a request independent of the number of shards.
constexpr std::size_t kRecordsPerPage = 512;
constexpr std::size_t kMaxRecordPages = std::size_t{2} * kMaxShards / kRecordsPerPage;
constexpr std::size_t kMaxEtcdResponseBytes = 4 << 20;

/// An error from etcd. It is matched by its text, because etcd's status codes are ambiguous.
struct EtcdRefusal {
  std::string_view text;
  Code code;
  std::string_view hint;
};

constexpr std::string_view kEtcdLoginHint = "check replication.etcd.user and password";
constexpr EtcdRefusal kEtcdRefusals[] = {
    {"user name is empty", Code::kAccessRefused, "set replication.etcd.user and password"},
    {"authentication failed", Code::kAccessRefused, kEtcdLoginHint},
    {"permission denied", Code::kAccessRefused,
     "grant replication.etcd.user readwrite permission on the keys under replication.etcd.prefix"},
    {"invalid auth token", Code::kIoError, kEtcdLoginHint},
    {"CommonName", Code::kIoError,
     "with authentication enabled, etcd needs a client certificate without a common name"},
    {"HTTPS server", Code::kIoError, "use https:// in replication.etcd.endpoints"},
    {"space exceeded", Code::kIoError, "compact and defragment etcd, and disarm its alarm"},
    {"too many operations", Code::kIoError, "run etcd with a --max-txn-ops of at least 128"},
    {"bad certificate", Code::kIoError,
     "etcd's gateway connects to etcd itself, so etcd's certificate must allow clientAuth"},
    {"HTTP 404", Code::kIoError,
     "use the client URL of etcd 3.4 or later, with enable-grpc-gateway"},
};

std::string etcd_text(const JsonValue& object, std::string_view name) {
  const JsonValue* member = find_member(object, name);
  const std::string* text = member == nullptr ? nullptr : as_string(*member);
  return text == nullptr ? "" : *text;
}

/// Returns 0 if the member is missing. The gateway writes 64-bit numbers as strings.
std::uint64_t etcd_number(const JsonValue& object, std::string_view name) {
  const std::string text = etcd_text(object, name);
  std::uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

bool etcd_flag(const JsonValue& object, std::string_view name) {
  const JsonValue* member = find_member(object, name);
  const bool* flag = member == nullptr ? nullptr : as_bool(*member);
  return flag != nullptr && *flag;
}

bool is_printable_ascii(char letter) {
  return letter >= ' ' && letter <= '~';
}

std::string_view connection_hint(HttpResponse::Failure failure, bool tls) {
  switch (failure) {
    case HttpResponse::Failure::kUnreachable:
      return "check that etcd is reachable there, and that a majority of its members is running";
    case HttpResponse::Failure::kTimeout:
      return "etcd is unreachable there, lacks a majority of its members, or is overloaded";
    case HttpResponse::Failure::kServerCertificate:
      return "check replication.etcd.ca_file, and that etcd's certificate names this host";
    case HttpResponse::Failure::kOwnCertificate:
      return "check replication.etcd.certificate_file and key_file";
    default:
      return tls ? "check that etcd serves TLS there, and accepts replication.etcd.certificate_file"
                 : "check that this is etcd's client port, and use https:// if etcd serves TLS";
  }
}

Status etcd_refusal(const HttpResponse& response) {
  constexpr std::size_t kMaxShownBytes = 200;
  const Result<JsonValue> json = parse_json(response.body);
  std::string text = (json ? etcd_text(*json, "message") : response.body).substr(0, kMaxShownBytes);
  std::erase_if(text, [](char letter) { return !is_printable_ascii(letter); });
  text = fmt::format("HTTP {}: {}", response.status, text);
  for (const EtcdRefusal& refusal : kEtcdRefusals) {
    if (text.find(refusal.text) == std::string::npos) continue;
    return {refusal.code, fmt::format("{} ({})", text, refusal.hint)};
  }
  return {Code::kIoError, text + " (check the health and the log of this etcd member)"};
}

/// Returns true if etcd has refused a request because its token is missing, expired or outdated.
bool needs_etcd_login(const Status& status) {
  return std::ranges::any_of(
      std::initializer_list<std::string_view>{"user name is empty", "invalid auth token",
                                              "revision of auth store", "revision in header"},
      [&](std::string_view text) { return status.message().find(text) != std::string::npos; });
}

Status not_from_etcd() {
  return {Code::kIoError, "unexpected response (check that this is the client URL of etcd)"};
}

/// Returns a nested transaction, so that a failed comparison does not affect the other swaps.
std::string swap_operation(const std::string& key_prefix, const RecordSwap& swap) {
  const std::string condition =
      swap.expected.empty()
          ? R"("target":"CREATE","create_revision":"0")"
          : fmt::format(R"("target":"VALUE","value":"{}")", base64_encode(swap.expected));
  return fmt::format(R"({{"request_txn":{{"compare":[{{"key":"{0}","result":"EQUAL",{1}}}],)"
                     R"("success":[{{"request_put":{{"key":"{0}","value":"{2}"}}}}]}}}})",
                     base64_encode(key_prefix + std::to_string(swap.shard.value)), condition,
                     base64_encode(swap.value));
}

std::vector<std::string> group_operations(std::span<const std::string> operations) {
  std::vector<std::string> groups;
  while (!operations.empty()) {
    const auto group = operations.first(std::min(operations.size(), kSwapsPerGroup));
    groups.push_back(fmt::format(R"({{"request_txn":{{"success":[{}]}}}})", fmt::join(group, ",")));
    operations = operations.subspan(group.size());
  }
  return groups;
}

/// Returns the JSON members that select the keys under `key_prefix`, starting at `first_key`.
std::string key_range(std::string key_prefix, const std::string& first_key) {
  ++key_prefix.back();
  return fmt::format(R"("key":"{}","range_end":"{}")", base64_encode(first_key),
                     base64_encode(key_prefix));
}

/// Reads one page of the keys under `key_prefix`. Revision 0 is the current one.
std::string range_operation(const std::string& key_prefix, const std::string& first_key,
                            const std::string& revision) {
  return fmt::format(R"({{"request_range":{{{},"limit":"{}","revision":{}}}}})",
                     key_range(key_prefix, first_key), kRecordsPerPage, json_quoted(revision));
}

std::string transaction_of(const std::vector<std::string>& operations) {
  return fmt::format(R"({{"success":[{}]}})", fmt::join(operations, ","));
}

/// Returns a transaction that only counts the keys if none has been written since `last`, and
/// otherwise runs `read`. Both outcomes take one round trip.
///
/// Revisions alone would not do, because an etcd that has lost data uses them again. So the newest
/// key must also still have its value, which contains a random token.
std::string transaction_unless_unchanged(const std::string& key_prefix, const EtcdSnapshot& last,
                                         const std::string& read) {
  return fmt::format(
      R"({{"compare":[{{{0},"result":"LESS","target":"MOD","mod_revision":"{1}"}},)"
      R"({{"key":"{2}","result":"EQUAL","target":"MOD","mod_revision":"{3}"}},)"
      R"({{"key":"{2}","result":"EQUAL","target":"VALUE","value":"{4}"}}],)"
      R"("success":[{{"request_range":{{{0},"count_only":true}}}}],"failure":[{5}]}})",
      key_range(key_prefix, key_prefix), last.newest_revision + 1, base64_encode(last.newest_key),
      last.newest_revision, base64_encode(last.newest_value), read);
}

/// Returns the shard whose record has `key`, or nullopt for a key that Segue did not write.
std::optional<ShardId> shard_of_key(const std::string& key_prefix, const std::string& key) {
  if (!key.starts_with(key_prefix)) return std::nullopt;
  std::uint16_t number = 0;
  std::from_chars(key.data() + key_prefix.size(), key.data() + key.size(), number);
  if (number >= kMaxShards || key != key_prefix + std::to_string(number)) return std::nullopt;
  return ShardId(number);
}

/// Adds the records in a range response to `snapshot`. Returns the first key of the next page, or
/// an empty string after the last page.
Result<std::string> add_record_page(const JsonValue& range, const std::string& key_prefix,
                                    EtcdSnapshot& snapshot) {
  const JsonValue* pairs = find_member(range, "kvs");
  if (pairs == nullptr) return std::string();
  if (!pairs->is_array()) return not_from_etcd();
  std::string last_key;
  for (const JsonValue& pair : *pairs) {
    std::optional<std::string> key = base64_decode(etcd_text(pair, "key"));
    std::optional<std::string> value = base64_decode(etcd_text(pair, "value"));
    if (!key || key->empty() || !value) return not_from_etcd();
    ++snapshot.key_count;
    if (const auto shard = shard_of_key(key_prefix, *key)) snapshot.records[*shard] = *value;
    if (const auto revision = etcd_number(pair, "mod_revision");
        revision > snapshot.newest_revision) {
      snapshot.newest_revision = revision;
      snapshot.newest_key = *key;
      snapshot.newest_value = *std::move(value);
    }
    last_key = *std::move(key);
  }
  return etcd_flag(range, "more") ? last_key + '\0' : std::string();
}

}  // namespace

EtcdClient::EtcdClient(EtcdConfig config, std::string cluster)
    : config_(std::move(config)),
      key_prefix_(fmt::format("{}/{}/shards/", config_.prefix, std::move(cluster))) {
  SEGUE_CHECK(!config_.endpoints.empty());
}

Result<StoredRecords> EtcdClient::exchange(const std::vector<RecordSwap>& swaps, Duration timeout) {
  timeout_ = std::chrono::ceil<std::chrono::milliseconds>(timeout) +
             kEtcdTimePerSwap *
                 static_cast<int>(std::min(swaps.size(), kSwapsPerGroup * kGroupsPerTransaction));
  Code code = Code::kOk;
  std::map<std::string, std::set<std::string>> problems;  // the endpoints that had each problem
  // Stop after an authentication error, because all etcd members have the same users.
  for (std::size_t i = 0; i < config_.endpoints.size() && code != Code::kAccessRefused; ++i) {
    Result<StoredRecords> records = exchange_once(swaps);
    if (records) return records;
    code = records.status().code();
    problems[records.status().message()].insert(config_.endpoints[endpoint_]);
    if (code != Code::kAccessRefused) endpoint_ = (endpoint_ + 1) % config_.endpoints.size();
  }
  // Log in again next time. An auth token contains an index in etcd's log. If etcd has lost its
  // data, it waits for that index instead of rejecting the token, so every request would time out.
  token_.clear();
  std::string message;
  for (const auto& [problem, endpoints] : problems) {
    message += fmt::format("{}etcd at {}: {}", message.empty() ? "" : "; ",
                           fmt::join(endpoints, ", "), problem);
  }
  return Status(code, message);
}

Result<StoredRecords> EtcdClient::exchange_once(const std::vector<RecordSwap>& swaps) {
  std::vector<std::string> operations;
  std::set<ShardId> shards;  // a transaction may write each key only once
  std::size_t bytes = 0;
  for (const RecordSwap& swap : swaps) {
    if (operations.size() == kSwapsPerGroup * kGroupsPerTransaction ||
        bytes >= kBytesPerTransaction || shards.contains(swap.shard)) {
      SEGUE_RETURN_IF_ERROR(transact(transaction_of(group_operations(operations))).status());
      operations.clear();
      shards.clear();
      bytes = 0;
    }
    bytes += operations.emplace_back(swap_operation(key_prefix_, swap)).size();
    shards.insert(swap.shard);
  }
  return read_after(group_operations(operations));
}

Result<StoredRecords> EtcdClient::read_after(std::vector<std::string> operations) {
  EtcdSnapshot snapshot;
  std::string first_key = key_prefix_;
  std::string revision = "0";
  for (std::size_t page = 0; page < kMaxRecordPages; ++page) {
    const bool may_skip = page == 0 && operations.empty() && last_.key_count > 0;
    const std::string& read =
        operations.emplace_back(range_operation(key_prefix_, first_key, revision));
    SEGUE_ASSIGN_OR_RETURN(
        reply, transact(may_skip ? transaction_unless_unchanged(key_prefix_, last_, read)
                                 : transaction_of(operations)));
    const JsonValue* header = find_member(reply, "header");
    const JsonValue* results = find_member(reply, "responses");
    if (header == nullptr || results == nullptr || !results->is_array() ||
        results->size() != operations.size()) {
      return not_from_etcd();
    }
    const JsonValue* range = find_member(results->back(), "response_range");
    if (range == nullptr || !range->is_object()) return not_from_etcd();
    if (may_skip && etcd_flag(reply, "succeeded")) {
      if (etcd_number(*range, "count") == last_.key_count) return last_.records;
      last_ = {};  // a key was deleted
      return read_after({});
    }
    SEGUE_ASSIGN_OR_RETURN(next_key, add_record_page(*range, key_prefix_, snapshot));
    if (next_key.empty()) {
      last_ = std::move(snapshot);
      return last_.records;
    }
    first_key = next_key;
    if (page == 0) revision = etcd_text(*header, "revision");
    operations.clear();
  }
  return Status(
      Code::kIoError,
      fmt::format("too many keys under {} (delete those that are not shard numbers)", key_prefix_));
}

Result<JsonValue> EtcdClient::transact(const std::string& request) {
  // Log in only when etcd requires it. A login has a long timeout, which a hung etcd member would
  // use up. This also lets an operator give the nodes credentials before enabling authentication.
  Result<JsonValue> reply = call("/v3/kv/txn", request, timeout_);
  if (reply || config_.user.empty() || !needs_etcd_login(reply.status())) return reply;
  SEGUE_RETURN_IF_ERROR(log_in());
  return call("/v3/kv/txn", request, timeout_);
}

Status EtcdClient::log_in() {
  token_.clear();
  SEGUE_ASSIGN_OR_RETURN(
      reply, call("/v3/auth/authenticate",
                  fmt::format(R"({{"name":{},"password":{}}})", json_quoted(config_.user),
                              json_quoted(config_.password)),
                  kEtcdLoginTimeout + timeout_));
  std::string token = etcd_text(reply, "token");
  if (token.empty() || !std::ranges::all_of(token, is_printable_ascii)) return not_from_etcd();
  token_ = std::move(token);
  return {};
}

Result<JsonValue> EtcdClient::call(std::string_view path, const std::string& request,
                                   std::chrono::milliseconds timeout) {
  constexpr std::string_view kUnix = "unix://";
  const std::string& server = config_.endpoints[endpoint_];
  const bool is_local = server.starts_with(kUnix);
  const HttpResponse response =
      http_.send(fmt::format("{}{}", is_local ? "http://localhost" : server, path),
                 {.timeout = timeout,
                  .max_bytes = kMaxEtcdResponseBytes,
                  .ca_file = config_.ca_file,
                  .certificate_file = config_.certificate_file,
                  .key_file = config_.key_file,
                  .stop = stop_.get_token(),
                  .method = "POST",
                  .json = request,
                  .authorization = token_,
                  .socket_file = is_local ? server.substr(kUnix.size()) : "",
                  .use_proxy = false});
  if (response.failure != HttpResponse::Failure::kNone) {
    return Status(
        response.failure == HttpResponse::Failure::kTimeout ? Code::kTimeout : Code::kIoError,
        fmt::format("{} ({})", response.problem,
                    connection_hint(response.failure, server.starts_with("https:"))));
  }
  if (response.status != 200) return etcd_refusal(response);
  Result<JsonValue> reply = parse_json(response.body);
  if (!reply) return not_from_etcd();
  return reply;
}

}  // namespace segue::node
