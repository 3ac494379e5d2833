#pragma once

#include <string>
#include <string_view>

#include "cli/shovel/librabbitmq.h"
#include "support.h"
#include "workload.h"

namespace segue::bench::peers {

inline constexpr amqp_channel_t kAmqpChannel = 1;
inline constexpr int kAmqpFrameBytes = 128 << 10;

inline amqp_bytes_t amqp_view(std::string_view text) {
  return {text.size(), const_cast<char*>(text.data())};
}

/// Returns `status`, a result of librabbitmq. Ends the process with an error if it is negative.
inline int check_amqp(int status, const std::string& action) {
  if (status < 0) fail("cannot " + action + ": " + amqp_error_string2(status));
  return status;
}

/// A connection with one open channel.
class AmqpConnection {
 public:
  /// A `port` of 0 selects the workload's.
  explicit AmqpConnection(const Workload& workload, std::size_t port = 0)
      : state_(amqp_new_connection()) {
    amqp_socket_t* const socket = amqp_tcp_socket_new(state_);
    check_amqp(amqp_socket_open(socket, workload.host.c_str(),
                                port != 0 ? static_cast<int>(port) : workload.port),
               "connect");
    const auto reply =
        amqp_login(state_, workload.vhost.c_str(), 0, kAmqpFrameBytes, 0, AMQP_SASL_METHOD_PLAIN,
                   workload.user.c_str(), workload.password.c_str());
    if (reply.reply_type != AMQP_RESPONSE_NORMAL) fail("cannot log in");
    amqp_channel_open(state_, kAmqpChannel);
    check_reply("channel.open");
  }
  AmqpConnection(const AmqpConnection&) = delete;
  AmqpConnection& operator=(const AmqpConnection&) = delete;
  ~AmqpConnection() {
    amqp_connection_close(state_, AMQP_REPLY_SUCCESS);
    amqp_destroy_connection(state_);
  }

  amqp_connection_state_t get() const { return state_; }

  /// Fails unless the latest synchronous method succeeded.
  void check_reply(const std::string& method) const {
    if (amqp_get_rpc_reply(state_).reply_type != AMQP_RESPONSE_NORMAL) fail(method + " failed");
  }

  /// Returns true if input arrives within `timeout`. Polls the socket itself, because librabbitmq
  /// rounds timeouts to milliseconds.
  bool has_input(std::chrono::microseconds timeout) const {
    return amqp_frames_enqueued(state_) || amqp_data_in_buffer(state_) ||
           wait_for_socket(amqp_get_sockfd(state_), POLLIN, timeout);
  }

 private:
  amqp_connection_state_t state_;
};

}  // namespace segue::bench::peers
