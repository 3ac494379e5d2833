#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>

namespace segue::bench::peers {

/// The settings of one run. The usage text in peer_load.cc describes them.
struct Workload {
  std::uint16_t port = 0;
  // Only AMQP brokers can have another host or login.
  std::string host = "127.0.0.1";
  std::string vhost = "/";
  std::string user = "guest";
  std::string password = "guest";
  double seconds = 2;
  std::size_t size = 1024;
  std::size_t queues = 1;
  std::size_t connections = 1;
  std::size_t window = 1000;
  std::size_t prefetch = 1000;
  std::size_t rate = 0;
  std::size_t messages = 0;
  std::size_t publisher_port = 0;
  std::size_t consumer_port = 0;
  bool ids = false;
  bool headers = false;
};

struct ApplicationHeader {
  const char* name;
  const char* value;
};

/// The headers of every message if `Workload::headers` is set.
inline constexpr std::array<ApplicationHeader, 3> kApplicationHeaders{
    {{"tenant", "acme-europe"}, {"event", "order.created"}, {"source", "checkout-service"}}};

inline std::string queue_name(std::size_t queue) {
  return "bench-" + std::to_string(queue);
}

/// Returns an id in the format of a UUID that is distinct for each `number`.
inline std::string message_id(std::uint64_t number) {
  return "3d9e51c4-7b20-4f6a-9c18-" + std::to_string(100'000'000'000 + number);
}

}  // namespace segue::bench::peers
