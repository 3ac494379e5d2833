#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "tests/simulation/simulated_router.h"

namespace segue::simulation {

/// A client's TCP connection to a router, with back-pressure in both directions. Bytes in flight
/// can outlive the client's use of it, and arrive after those of a newer connection.
class TcpConnection final : public std::enable_shared_from_this<TcpConnection> {
 public:
  /// The bytes that the kernels of both ends buffer together, for each direction.
  static constexpr std::size_t kBufferBytes = 128 << 10;

  struct Options {
    std::string_view protocol = {};      // must outlive the connection
    std::uint64_t bytes_per_second = 0;  // for each direction; 0 means no limit
    bool has_delay_spikes = false;       // if true, a few of the client's bytes take up to a second
  };

  /// Connects to `router`. Wakes `client` when input arrives, when all of its output has been
  /// taken, and when the router closes. The references must outlive the world's last event.
  static std::shared_ptr<TcpConnection> open(World& world, Host& client, SimulatedRouter& router,
                                             const Options& options);

  /// Queues `bytes` for the router.
  void send(std::string_view bytes);
  /// Returns true if some queued bytes do not fit the buffer yet, so that a real write would block.
  bool is_sending() const { return !unsent_.empty(); }
  /// Returns the bytes that have arrived, which lets the router write more.
  std::string receive();
  /// Drops the queued bytes that do not fit the buffer.
  void drop_unsent();
  /// Does that, and closes the client's end.
  void close();
  /// Returns true if the router has closed the connection or has crashed. Input may remain.
  bool is_closed() const { return to_client_.has_ended || is_broken(); }

 private:
  class RouterSocket;
  struct Direction {
    std::size_t room() const { return kBufferBytes - in_flight - arrived.size(); }

    std::string arrived;  // not yet read
    std::size_t in_flight = 0;
    TimePoint busy_until{};
    bool has_ended = false;  // the end of the stream has arrived
  };

  TcpConnection(World& world, Host& client, SimulatedRouter& router, const Options& options)
      : world_(world), client_(client), router_(router), options_(options) {}

  bool is_broken() const { return !router_.is_up() || router_.starts() != starts_; }
  /// Returns when `bytes` more will have arrived, and keeps the direction busy until then.
  TimePoint arrival(Direction& direction, std::size_t bytes);
  /// Requires that `bytes` fit the direction's room.
  void transmit(Direction& direction, std::string_view bytes);
  void transmit_end(Direction& direction);
  void on_arrival(const Direction& direction);
  /// Moves as many of the client's queued bytes into the buffer as fit.
  void send_queued();

  World& world_;
  Host& client_;
  SimulatedRouter& router_;
  const Options options_;
  const std::uint64_t starts_ = router_.starts();
  // Only the router owns its end, because the queued output must not outlive the router.
  std::weak_ptr<RouterSocket> socket_;
  Direction to_router_;
  Direction to_client_;
  std::string unsent_;
  std::size_t sent_bytes_ = 0;  // at the start of `unsent_`
};

}  // namespace segue::simulation
