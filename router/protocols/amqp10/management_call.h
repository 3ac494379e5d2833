#pragma once

#include <optional>
#include <string>
#include <vector>

#include "router/protocols/amqp10/context.h"

namespace segue::router::amqp10 {

/// Returns true if a request was refused because nobody may use the name in it.
bool is_forbidden_name(const v1::ErrorCause& cause);

/// One request on a management link, in the form that RabbitMQ's clients use: an HTTP verb, a path
/// and a map. Translates it to a v1::Request, and the reply to a response. Does no I/O.
class ManagementCall {
 public:
  /// Returns kDecodeError if the message is malformed. An invalid request has a response at once.
  static Result<ManagementCall> parse(std::string_view message, const Context& context);

  /// Returns the new token, if the call replaces the connection's token.
  const std::optional<std::string>& token() const { return token_; }
  /// Returns the next request to send. Requires that there is neither a token nor a response.
  const v1::Request& request() const { return request_; }
  /// Takes the reply to request() or to the replacement. Afterwards there is a response, unless a
  /// listing needs another request.
  void on_reply(const v1::Reply& reply, const Context& context);
  /// Returns the encoded response message, or an empty string.
  const std::string& response() const { return response_; }

  std::size_t memory_bytes() const { return bytes_ + bindings_.size() + response_.size(); }

 private:
  class BodyReader;

  Status translate(std::string_view verb, std::string_view path, const Value& body,
                   const Context& context);
  /// Leaves the request unset if there is no such request.
  void translate_queue(std::string_view verb, const std::vector<std::string>& path,
                       BodyReader& entries, const Context& context);
  Status translate_unbind(std::string_view location);
  void respond_with_queue(const v1::QueueDeclareOk& declared, const Context& context);
  int http_status_of(const Status& error, const v1::ErrorCause& cause) const;
  void add_bindings(const v1::ListBindingsOk& page);
  /// `write_body` takes an Encoder, and appends one value.
  template <typename WriteBody>
  void respond(int status, const WriteBody& write_body);
  void respond_with_error(const Status& error, const v1::ErrorCause& cause);

  std::size_t bytes_ = 0;
  std::string message_id_;  // encoded
  std::optional<std::string> token_;
  v1::Request request_;
  std::string name_;      // of the queue as the client knows it, or the key of the bindings to list
  std::string bindings_;  // the encoded matches of the listing so far
  std::string response_;
};

}  // namespace segue::router::amqp10
