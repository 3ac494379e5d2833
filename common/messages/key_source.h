#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace segue {

/// Selects the part of a message that is its key, as the queue argument x-key-source does. Message
/// groups, fairness and last-value queues use this key. The default source is the native group id.
class KeySource {
 public:
  /// The hash of a message without a key.
  static constexpr std::uint64_t kNoKey = 0;

  enum class Kind : std::uint8_t {
    kGroupId,
    kRoutingKey,
    kCorrelationId,
    kDeduplicationId,
    kHeader
  };

  KeySource() = default;
  explicit KeySource(Kind kind) : kind_(kind) {}

  /// Accepts "routing-key", "correlation-id" and "header:NAME". Returns nullopt for anything else.
  static std::optional<KeySource> parse(std::string_view text);

  Kind kind() const { return kind_; }
  /// Returns a hash that identifies this source.
  std::uint64_t id() const { return id_of(kind_, header_name_); }
  static std::uint64_t id_of(Kind kind, std::string_view header_name = {});

  /// Returns the key in a serialized MessageHeader, or "". See find_header() for a header's value.
  std::string_view find(std::string_view header) const;
  /// Returns a hash of find(), or kNoKey if the key is empty.
  std::uint64_t hash(std::string_view header) const { return hash_of(find(header)); }
  static std::uint64_t hash_of(std::string_view key);
  /// Returns the upper half of hash(), which selects the partition, or nullopt if the key is empty.
  std::optional<std::uint32_t> short_hash(std::string_view header) const {
    const std::uint64_t full = hash(header);
    if (full == kNoKey) return std::nullopt;
    return static_cast<std::uint32_t>(full >> 32);
  }

 private:
  Kind kind_ = Kind::kGroupId;
  std::string header_name_;
};

}  // namespace segue
