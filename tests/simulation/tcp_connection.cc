#include "tests/simulation/tcp_connection.h"

#include <algorithm>
#include <array>
#include <utility>

namespace segue::simulation {

/// The router's end of the connection. Behaves like a socket of tcp::SocketSet.
class TcpConnection::RouterSocket final : public tcp::Socket {
 public:
  using Type = tcp::SocketEvent::Type;

  explicit RouterSocket(std::shared_ptr<TcpConnection> connection)
      : connection_(std::move(connection)) {}

  std::uint64_t id() const { return id_; }

  void read_until(std::uint64_t offset) override {
    allowed_ = offset;
    read_some();
  }
  std::size_t write(tcp::OutputQueue bytes) override {
    if (is_closing_) return 0;
    const bool was_idle = output_.empty();
    output_.add(std::move(bytes));
    if (peer_has_closed()) read_some();
    return was_idle ? write_some() : 0;
  }
  std::size_t memory_bytes() const override { return output_.memory_bytes(); }
  void close(bool end_output) override {
    if (std::exchange(is_closing_, true)) return;
    ends_output_ = end_output;
    write_some();
    read_until(UINT64_MAX);
    connection_->world_.after(2s, [weak = connection_->socket_] {
      if (const auto lingering = weak.lock()) lingering->abort();
    });
  }
  void abort() override {
    if (std::exchange(has_ended_, true)) return;
    is_closing_ = true;
    output_.pop(output_.size());
    connection_->transmit_end(connection_->to_client_);
    connection_->router_.post({Type::kClosed, id_});
  }
  bool peer_has_closed() const override { return connection_->to_router_.has_ended; }
  std::size_t undelivered_bytes() const override { return connection_->to_client_.in_flight; }

  /// Passes the input that the router allows to it, and then the end of the input.
  void read_some() {
    if (has_ended_) return;
    // A client that has closed answers output with a reset. Its last input can still be read.
    if (peer_has_closed() && !output_.empty()) allowed_ = UINT64_MAX;
    if (received_ >= allowed_) return;
    std::string& input = connection_->to_router_.arrived;
    if (const auto bytes = std::min<std::uint64_t>(input.size(), allowed_ - received_); bytes > 0) {
      if (!is_closing_) connection_->router_.post({Type::kData, id_, input.substr(0, bytes)});
      received_ += bytes;
      input.erase(0, bytes);
      connection_->send_queued();
    }
    if (peer_has_closed() && received_ < allowed_) abort();
  }
  /// Writes queued output, after the client has made room for it.
  void on_writable() {
    if (const std::size_t bytes = write_some(); bytes > 0)
      connection_->router_.post({Type::kWritten, id_, {}, bytes});
  }

 private:
  std::size_t write_some() {
    Direction& direction = connection_->to_client_;
    std::string bytes;
    while (!output_.empty() && bytes.size() < direction.room()) {
      std::array<std::string_view, 16> space;
      const std::size_t before = bytes.size();
      for (const std::string_view piece : output_.peek(space, direction.room() - before))
        bytes += piece;
      output_.pop(bytes.size() - before);
    }
    connection_->transmit(direction, bytes);
    if (output_.empty() && std::exchange(ends_output_, false)) connection_->transmit_end(direction);
    return bytes.size();
  }

  const std::shared_ptr<TcpConnection> connection_;
  const std::uint64_t id_ = connection_->router_.next_socket_id();
  tcp::OutputQueue output_;
  std::uint64_t allowed_ = 0;
  std::uint64_t received_ = 0;
  bool is_closing_ = false;
  bool ends_output_ = false;  // once the queued bytes are written
  bool has_ended_ = false;
};

std::shared_ptr<TcpConnection> TcpConnection::open(World& world, Host& client,
                                                   SimulatedRouter& router,
                                                   const Options& options) {
  const std::shared_ptr<TcpConnection> connection(
      new TcpConnection(world, client, router, options));
  world.at(connection->arrival(connection->to_router_, 0), [connection] {
    if (connection->is_broken()) return;
    const auto socket = std::make_shared<RouterSocket>(connection);
    connection->socket_ = socket;
    connection->router_.post({.type = RouterSocket::Type::kOpened,
                              .id = socket->id(),
                              .text = "127.0.0.1",
                              .socket = socket,
                              .protocol = connection->options_.protocol});
  });
  return connection;
}

void TcpConnection::send(std::string_view bytes) {
  unsent_ += bytes;
  send_queued();
}

void TcpConnection::send_queued() {
  const std::string_view bytes = std::string_view(unsent_).substr(sent_bytes_, to_router_.room());
  if (bytes.empty()) return;
  transmit(to_router_, bytes);
  const bool has_waited = sent_bytes_ > 0 || to_router_.room() == 0;
  sent_bytes_ += bytes.size();
  if (sent_bytes_ < unsent_.size()) return;
  unsent_.clear();
  sent_bytes_ = 0;
  if (has_waited) client_.wake();
}

std::string TcpConnection::receive() {
  std::string bytes = std::exchange(to_client_.arrived, {});
  if (const auto socket = socket_.lock()) socket->on_writable();
  return bytes;
}

void TcpConnection::drop_unsent() {
  unsent_.clear();
  sent_bytes_ = 0;
}

void TcpConnection::close() {
  drop_unsent();
  transmit_end(to_router_);
}

TimePoint TcpConnection::arrival(Direction& direction, std::size_t bytes) {
  const bool spikes = options_.has_delay_spikes && &direction == &to_router_ && world_.one_in(200);
  const Duration latency = spikes ? world_.up_to(1s) : world_.up_to(3ms);
  direction.busy_until = std::max(direction.busy_until, world_.now() + latency);
  if (options_.bytes_per_second > 0)
    direction.busy_until +=
        Duration(1s) * std::int64_t(bytes) / std::int64_t(options_.bytes_per_second);
  return direction.busy_until;
}

void TcpConnection::transmit(Direction& direction, std::string_view bytes) {
  // On a slow link, some bytes arrive at least ten times per second.
  const std::size_t segment_bytes =
      options_.bytes_per_second > 0 ? options_.bytes_per_second / 10 + 1 : kBufferBytes;
  direction.in_flight += bytes.size();
  for (std::size_t start = 0; start < bytes.size(); start += segment_bytes) {
    std::string segment(bytes.substr(start, segment_bytes));
    const TimePoint time = arrival(direction, segment.size());
    world_.at(time, [self = shared_from_this(), &direction, payload = std::move(segment)] {
      direction.in_flight -= payload.size();
      direction.arrived += payload;
      self->on_arrival(direction);
    });
  }
}

void TcpConnection::transmit_end(Direction& direction) {
  world_.at(arrival(direction, 0), [self = shared_from_this(), &direction] {
    direction.has_ended = true;
    self->on_arrival(direction);
  });
}

void TcpConnection::on_arrival(const Direction& direction) {
  if (&direction == &to_client_) return client_.wake();
  if (const auto socket = socket_.lock()) socket->read_some();
}

}  // namespace segue::simulation
