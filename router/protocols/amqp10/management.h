#pragma once

// A client manages its topology through a pair of links with the same name and this address. See
// the OASIS drafts "Link Pairing" and "HTTP Semantics and Content over AMQP".

#include <list>
#include <memory>

#include "router/protocols/amqp10/incoming_link.h"
#include "router/protocols/amqp10/management_call.h"
#include "router/protocols/amqp10/outgoing_link.h"

namespace segue::router::amqp10 {

inline constexpr std::string_view kManagementAddress = "/management";

/// The state that the two links of a pair share. Either link may be missing.
struct ManagementPair {
  /// The calls in the order of their arrival. Only the first one can be running or answered.
  std::list<ManagementCall> calls;
  std::optional<LinkId> request_link;
  std::optional<LinkId> response_link;
};

/// Receives management requests, and runs them one at a time.
class RequestLink final : public IncomingLink {
 public:
  RequestLink(Context& context, Channel& channel, const Attach& attach,
              std::shared_ptr<ManagementPair> pair)
      : IncomingLink(context, channel, attach), pair_(std::move(pair)) {}

  Status start(const Attach& attach) override;
  std::uint64_t memory_bytes() const override;

 private:
  Status on_message(Delivery delivery, BodyView message) override;
  void advance() override;
  Step wind_down() override;
  void run_call(ManagementCall& call);
  void on_reply(const v1::Reply& reply);
  bool runs_last() const override { return true; }

  const std::shared_ptr<ManagementPair> pair_;
  bool is_running_ = false;
};

/// Sends the responses as its credit allows.
class ResponseLink final : public OutgoingLink {
 public:
  ResponseLink(Context& context, Channel& channel, const Attach& attach,
               std::shared_ptr<ManagementPair> pair)
      : OutgoingLink(context, channel, attach), pair_(std::move(pair)) {}

  Status start(const Attach& attach) override;

 private:
  void advance() override;
  Step wind_down() override;

  const std::shared_ptr<ManagementPair> pair_;
};

}  // namespace segue::router::amqp10
