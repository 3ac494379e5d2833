#include "tests/simulation/network.h"

#include <algorithm>
#include <utility>

namespace segue::simulation {

namespace {

WireMessage wire_message(std::string header, const std::vector<SharedBytes>& bodies) {
  std::string joined;
  for (const SharedBytes& body : bodies) joined.append(body.view());
  WireMessage message;
  message.header = SharedBytes::from(std::move(header));
  if (!joined.empty()) message.bodies = SharedBytes::from(std::move(joined));
  return message;
}

bool take_first(std::deque<WireMessage>& messages, WireMessage& message) {
  if (messages.empty()) return false;
  message = std::move(messages.front());
  messages.pop_front();
  return true;
}

}  // namespace

class Network::Transport final : public LinkTransport {
 public:
  Transport(Network& network, Host& client, std::string endpoint)
      : network_(network), client_(client), endpoint_(std::move(endpoint)) {}
  ~Transport() override { close(false); }

  Status open() override {
    close(false);
    connection_ = network_.open(client_, endpoint_);
    return {};
  }
  void close(bool /*deliver*/) override {
    if (connection_) network_.close_client(std::exchange(connection_, nullptr));
  }
  bool send(std::string header, const std::vector<SharedBytes>& bodies) override {
    if (!connection_ || !connection_->broken.empty()) return false;
    if (client_.is_up())
      network_.send_to_server(connection_, wire_message(std::move(header), bodies));
    return true;
  }
  bool receive(WireMessage& message) override {
    return connection_ && take_first(connection_->replies, message);
  }
  std::string broken() override { return connection_ ? connection_->broken : ""; }

 private:
  Network& network_;
  Host& client_;
  const std::string endpoint_;
  ConnectionPtr connection_;
};

std::unique_ptr<LinkTransport> Network::connect(Host& client, const std::string& endpoint) {
  return std::make_unique<Transport>(*this, client, endpoint);
}

Network::ConnectionPtr Network::open(Host& client, const std::string& endpoint) {
  auto connection = std::make_shared<Connection>();
  connection->route = std::to_string(++last_route_);
  connection->client = &client;
  if (const auto server = servers_.find(endpoint); server != servers_.end()) {
    connection->server = server->second.host;
    connections_[connection->route] = connection;
  } else {
    connection->server_open = false;
    notify_client(connection, world_.now() + max_latency_, "cannot be reached: connection refused");
  }
  return connection;
}

TimePoint Network::arrival(const Host& from, const Host& to, Direction& direction) {
  TimePoint sent = std::max(world_.now(), partitions_[{&from, &to}]);
  if (const auto slow = delays_.find({&from, &to}); slow != delays_.end())
    sent += slow->second.get();
  direction.busy_until = std::max(direction.busy_until, sent + world_.up_to(max_latency_));
  return direction.busy_until;
}

void Network::send_to_server(const ConnectionPtr& connection, WireMessage message) {
  if (!connection->client_open || !connection->server_open) return;
  if (std::exchange(connection->to_server.loses_next, false)) return;
  message.peer = connection->route;
  const TimePoint time = arrival(*connection->client, *connection->server, connection->to_server);
  world_.at(time, [this, connection, frame = std::move(message)]() mutable {
    if (!connection->server_open) return;
    if (frame.disconnected) connections_.erase(connection->route);
    const auto server = servers_.find(connection->server->endpoint());
    server->second.inbox.push_back(std::move(frame));
    connection->server->wake();
  });
}

bool Network::receive(const Host& server, WireMessage& message) {
  return take_first(servers_.at(server.endpoint()).inbox, message);
}

bool Network::reply(const std::string& route, std::string header,
                    const std::vector<SharedBytes>& bodies) {
  const auto found = connections_.find(route);
  if (found == connections_.end()) return false;
  const ConnectionPtr connection = found->second;
  if (!connection->server->is_up() || std::exchange(connection->to_client.loses_next, false))
    return true;
  const TimePoint time = arrival(*connection->server, *connection->client, connection->to_client);
  world_.at(time, [connection, frame = wire_message(std::move(header), bodies)]() mutable {
    if (!connection->client_open) return;
    connection->replies.push_back(std::move(frame));
    connection->client->wake();
  });
  return true;
}

void Network::close_client(const ConnectionPtr& connection) {
  WireMessage end;
  end.disconnected = true;
  send_to_server(connection, std::move(end));
  connection->client_open = false;
}

void Network::notify_client(const ConnectionPtr& connection, TimePoint time, const char* reason) {
  world_.at(time, [connection, reason] {
    connection->broken = reason;
    connection->client->wake();
  });
}

void Network::detach(const Host& host, bool silently) {
  servers_.erase(host.endpoint());
  for (const auto& [route, connection] : connections_) {
    if (connection->client == &host && silently) connection->client_open = false;
    if (connection->server != &host) continue;
    connection->server_open = false;
    if (silently) continue;
    notify_client(connection, arrival(host, *connection->client, connection->to_client),
                  "closed the connection");
  }
  std::erase_if(connections_, [](const auto& entry) { return !entry.second->server_open; });
}

void Network::partition(const Host& from, const Host& to, Duration duration) {
  partitions_[{&from, &to}] = world_.now() + duration;
}

void Network::slow_down(const Host& one, const Host& other, Duration delay, Duration duration) {
  delays_.try_emplace({&one, &other}, world_).first->second.set(delay, duration);
  delays_.try_emplace({&other, &one}, world_).first->second.set(delay, duration);
}

void Network::disturb(const Host& host) {
  for (const auto& [route, connection] : connections_) {
    if ((connection->client != &host && connection->server != &host) || world_.one_in(2)) continue;
    Direction& direction = world_.one_in(2) ? connection->to_server : connection->to_client;
    if (world_.one_in(3)) {
      notify_client(connection, world_.now(), "reset the connection");
    } else if (world_.one_in(2)) {
      direction.loses_next = true;
    } else {
      direction.busy_until = std::max(direction.busy_until, world_.now() + world_.up_to(3s));
    }
  }
}

}  // namespace segue::simulation
