#pragma once

#include <deque>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/zmq/node_link.h"
#include "node/base/peer/link_server.h"

namespace segue::node {

/// An in-memory network between NodeLinks and one LinkServer. Tests can drop frames, break
/// connections and restart the server. Not thread-safe.
class FakeNetwork final : public ServerTransport {
 public:
  /// The client side of one connection.
  class Client final : public LinkTransport {
   public:
    explicit Client(FakeNetwork& network) : network_(network) {}
    ~Client() override { close(false); }

    Status open() override {
      close(false);
      // As in ZeroMQ, each connection gets a new routing id.
      route_ = "route-" + std::to_string(++network_.last_route_);
      network_.clients_[route_] = this;
      return {};
    }
    void close(bool) override {
      network_.clients_.erase(route_);
      incoming_.clear();
      route_.clear();
    }
    bool send(std::string header, const std::vector<SharedBytes>& bodies) override {
      if (route_.empty()) return false;
      if (lose_to_server > 0) {
        --lose_to_server;
        return true;
      }
      WireMessage message = pack(std::move(header), bodies);
      message.peer = route_;
      network_.to_server_.push_back(std::move(message));
      return true;
    }
    std::string broken() override { return {}; }
    bool receive(WireMessage& message) override {
      if (incoming_.empty()) return false;
      message = std::move(incoming_.front());
      incoming_.pop_front();
      return true;
    }

    /// Simulates ZeroMQ's transparent reconnect: the routing id changes and incoming frames are
    /// lost.
    void reconnect() {
      network_.clients_.erase(route_);
      incoming_.clear();
      route_ = "route-" + std::to_string(++network_.last_route_);
      network_.clients_[route_] = this;
    }
    int lose_to_server = 0;  // number of upcoming frames to drop
    int lose_to_client = 0;
    bool full = false;  // makes the server's sends to this client fail

   private:
    friend class FakeNetwork;
    FakeNetwork& network_;
    std::string route_;
    std::deque<WireMessage> incoming_;
  };

  bool send(const std::string& route, std::string header,
            const std::vector<SharedBytes>& bodies) override {
    const auto found = clients_.find(route);
    if (found == clients_.end() || found->second->full) return false;
    if (found->second->lose_to_client > 0) {
      --found->second->lose_to_client;
      return true;
    }
    found->second->incoming_.push_back(pack(std::move(header), bodies));
    return true;
  }
  bool receive(WireMessage& message) override {
    if (to_server_.empty()) return false;
    message = std::move(to_server_.front());
    to_server_.pop_front();
    return true;
  }
  /// Delivers an arbitrary message to the server.
  void inject(WireMessage message) { to_server_.push_back(std::move(message)); }
  /// Discards the frames that the server has not yet read.
  void restart_server() { to_server_.clear(); }

 private:
  static WireMessage pack(std::string header, const std::vector<SharedBytes>& bodies) {
    WireMessage message;
    message.header = SharedBytes::from(std::move(header));
    std::string joined;
    for (const SharedBytes& body : bodies) joined.append(body.view());
    message.bodies = SharedBytes::from(std::move(joined));
    return message;
  }

  std::uint64_t last_route_ = 0;
  std::map<std::string, Client*> clients_;
  std::deque<WireMessage> to_server_;
};

}  // namespace segue::node
