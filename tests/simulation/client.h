#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "segue/v1/client.pb.h"
#include "tests/simulation/ledger.h"
#include "tests/simulation/network.h"

namespace segue::simulation {

/// The session of a model client. Speaks the client protocol to a random router, and opens a new
/// session after any failure.
class Client : public Host {
 public:
  /// `name` is also the producer id. If `router` is not empty, uses only that router.
  Client(World& world, Network& network, Ledger& ledger, std::string name, std::string router = {});

 protected:
  using OnReply = std::function<void(const v1::Reply&)>;

  /// Called when a new session is open.
  virtual void on_open() {}
  /// Called when an open session ends. Returns how long the client stays away.
  virtual Duration on_session_ended() { return {}; }
  /// Called when a connection ends before its session is open.
  virtual void on_attempt_failed() {}
  /// Called for every frame except Close.
  virtual void on_frame(const v1::RouterFrame& /*frame*/, std::string_view /*bodies*/) {}
  /// Takes the client's next action in an open session. Returns the time until the following one.
  virtual Duration act() = 0;

  void send(v1::ClientFrame frame, std::string bodies = {});
  /// `on_reply` is not called if the session ends first.
  void call(v1::Request request, OnReply on_reply);
  /// Closes the session. Call only from on_frame().
  void leave(bool will_claim);
  bool is_open() const { return open_; }
  bool awaits_reply() const { return !calls_.empty(); }

  Ledger& ledger_;
  std::uint64_t catalog_index_ = 0;  // a router must have this index to open the next session
  std::string virtual_host_;         // of the next session; empty for the default one
  bool accepts_reconnect_ = false;

 private:
  Duration iterate() override;
  void connect();
  /// Handles the waiting frames. Returns the reason if the session has ended, and "" otherwise.
  std::string receive();

  Network& network_;
  const std::string router_;
  std::unique_ptr<LinkTransport> transport_;
  std::optional<Link> link_;
  bool open_ = false;
  bool has_left_ = false;
  TimePoint away_until_{};
  TimePoint next_action_{};
  std::uint64_t last_request_ = 0;
  std::map<std::uint64_t, OnReply> calls_;
};

}  // namespace segue::simulation
