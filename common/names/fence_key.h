#pragma once

// The layout of v1::Fence.key, and of the producer ids that start with such a key. See
// docs/design/mqtt.md.
//
//   prefix | digest of the virtual host and client id | digest of the user | scope
//   <----------------- client name ----------------->
//   <--------------------------- user name ----------------------------->
//
// A node stores the newest epoch under each name. A connection is outdated if either of its two
// names has a newer epoch. Its scope selects the name that the connection itself raises.

#include <array>
#include <cstddef>
#include <string>
#include <string_view>

namespace segue {

/// Every other producer id starts with its user's name, if the cluster has users.
inline constexpr std::string_view kFencePrefix{"\0id\0", 4};
inline constexpr std::size_t kClientDigestBytes = 16;
inline constexpr std::size_t kUserDigestBytes = 8;
inline constexpr std::size_t kFenceKeyBytes =
    kFencePrefix.size() + kClientDigestBytes + kUserDigestBytes + 1;

/// Selects the connections that a connection displaces, among those with its client id.
enum class FenceScope : char { kAllUsers = 'a', kOwnUser = 'u' };

/// Follows the key in a producer id, and is followed by text that makes the id unique.
enum class FencedProducer : char {
  kMessages = 'm',
  kHeldMessages = 'h',
  kWill = 'w',
  kSessionRecord = 'r',
};

/// Returns true if `id` is a fence key, or a producer id that starts with one.
inline bool is_fenced(std::string_view id) {
  return id.size() >= kFenceKeyBytes && id.starts_with(kFencePrefix);
}

/// Returns the client name and the user name, as views of `id`. Requires is_fenced(id).
inline std::array<std::string_view, 2> fence_names(std::string_view id) {
  return {id.substr(0, kFencePrefix.size() + kClientDigestBytes), id.substr(0, kFenceKeyBytes - 1)};
}

/// Returns the name whose epoch the connection raises. Requires is_fenced(id).
inline std::string_view raised_fence_name(std::string_view id) {
  return fence_names(id)[FenceScope{id[kFenceKeyBytes - 1]} == FenceScope::kAllUsers ? 0 : 1];
}

/// Returns the id for the messages of the producer `id` that a router holds. Unless it
/// `keeps_fence`, a newer connection does not stop them. Requires a fenced producer id.
inline std::string held_producer_id(std::string id, bool keeps_fence) {
  id.at(kFenceKeyBytes) = static_cast<char>(FencedProducer::kHeldMessages);
  if (!keeps_fence) id.replace(0, kFencePrefix.size(), std::string_view("\0q0\0", 4));
  return id;
}

/// Returns true for a small write of an MQTT session's record. Neither an alarm nor a quota blocks
/// it, because subscribers need it to consume the messages that have caused them.
inline bool is_urgent_publish(std::string_view producer_id, std::size_t body_bytes) {
  return producer_id.size() > kFenceKeyBytes && is_fenced(producer_id) &&
         FencedProducer{producer_id[kFenceKeyBytes]} == FencedProducer::kSessionRecord &&
         body_bytes <= 32 << 10;
}

}  // namespace segue
