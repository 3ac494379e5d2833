#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "router/protocols/mqtt/session/context.h"

namespace segue::router::mqtt {

/// The message that is published if a connection ends without a normal DISCONNECT.
struct Will {
  enum class Storage : std::uint8_t {
    kMemory,
    kRecord,   // it is also in the session's record
    kAdopted,  // it comes from the record, which may have changed since
  };

  Will() = default;
  Will(const Publish& message, const std::string& exchange);

  /// Returns the approximate memory that the will takes until it is published.
  std::uint64_t memory_bytes() const;

  std::string topic;
  std::string header;  // a serialized MessageHeader whose expires_ms counts from 0
  std::string payload;
  std::uint32_t delay_seconds = 0;
  std::uint8_t qos = 0;
  bool retain = false;
  Storage storage = Storage::kMemory;
};

/// Adds the will of a connection that is ending to its session's record, if it has a delay.
void save_will(const Services& services, const Client& client, const Will& will,
               v1::MqttSessionRecord& record);
/// Reverses save_will(). Returns nullopt if the will is malformed.
std::optional<std::pair<Client, Will>> load_will(const std::string& vhost,
                                                 const v1::DelayedWill& saved);

/// Returns a principal that may enter and publish to every virtual host.
Principal trusted_publisher(const std::string& name, const std::string& subject);

}  // namespace segue::router::mqtt
