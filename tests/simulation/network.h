#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/zmq/node_link.h"
#include "tests/simulation/host.h"

namespace segue::simulation {

/// Connects hosts. Each connection delivers its frames in order after a random delay. Frames in
/// flight can outlive their sender, so they may arrive after those of a newer connection.
class Network {
 public:
  explicit Network(World& world) : world_(world) {}

  /// Returns an unopened transport from `client` to `endpoint`. It must be destroyed
  /// before the network.
  std::unique_ptr<LinkTransport> connect(Host& client, const std::string& endpoint);

  void listen(Host& server) { servers_[server.endpoint()].host = &server; }
  /// Takes the next frame or disconnection for a listening host. Returns false if there is none.
  bool receive(const Host& server, WireMessage& message);
  /// Sends a frame to the client of the connection `route`. Returns false if it has ended.
  bool reply(const std::string& route, std::string header, const std::vector<SharedBytes>& bodies);
  /// Stops listening and ends the host's connections. With `silently`, its peers are not notified.
  void detach(const Host& host, bool silently);

  /// Delays all frames from one host to another for `duration`.
  void partition(const Host& from, const Host& to, Duration duration);
  /// Adds `delay` to the frames in both directions between two hosts, for `duration`.
  void slow_down(const Host& one, const Host& other, Duration delay, Duration duration);
  /// Resets, stalls or drops a frame of some of the host's connections.
  void disturb(const Host& host);

 private:
  class Transport;
  struct Direction {
    TimePoint busy_until = {};
    bool loses_next = false;
  };
  struct Connection {
    std::string route;
    Host* client = nullptr;
    Host* server = nullptr;
    bool client_open = true;
    bool server_open = true;
    std::string broken;
    Direction to_server;
    Direction to_client;
    std::deque<WireMessage> replies;
  };
  using ConnectionPtr = std::shared_ptr<Connection>;
  struct Server {
    Host* host = nullptr;
    std::deque<WireMessage> inbox;
  };

  ConnectionPtr open(Host& client, const std::string& endpoint);
  TimePoint arrival(const Host& from, const Host& to, Direction& direction);
  void send_to_server(const ConnectionPtr& connection, WireMessage message);
  void close_client(const ConnectionPtr& connection);
  void notify_client(const ConnectionPtr& connection, TimePoint time, const char* reason);

  World& world_;
  const Duration max_latency_ = 200us + world_.up_to(10ms);
  std::uint64_t last_route_ = 0;
  std::map<std::string, Server> servers_;
  std::map<std::string, ConnectionPtr> connections_;  // those that their server considers open
  std::map<std::pair<const Host*, const Host*>, TimePoint> partitions_;
  std::map<std::pair<const Host*, const Host*>, TemporaryDelay> delays_;
};

}  // namespace segue::simulation
