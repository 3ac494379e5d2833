#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "router/protocols/mqtt/publish/message_sender.h"

namespace segue::router::mqtt {

/// Publishes one message on a client's behalf, in a session of its own. It can therefore outlive
/// the client's connection, and use another producer id. Not thread-safe.
class DetachedPublisher final : private SessionLink::Owner {
 public:
  struct Job {
    /// Selects the virtual host, the permissions and the producer epoch.
    Client client;
    /// The identity under which shards deduplicate the message. See v1::ShardPublish.
    std::string producer_id;
    std::uint64_t first_seq = 1;
    /// True if `producer_id` belongs to an earlier connection. The client may resend other messages
    /// of that connection too, so the shards must remember all its sequence numbers.
    bool is_resend = false;
    /// If the message or its retained copy goes to a missing internal queue, the job declares it.
    v1::MessageHeader header = {};
    std::string topic = {};  // only for a retained message
    std::string body = {};
  };

  /// Starts the job. Calls `on_work` whenever poll() has work.
  DetachedPublisher(Services& services, Job job, std::function<void()> on_work);

  /// Handles the session's events. Returns the outcome once the job has ended.
  const std::optional<Outcome>& poll();
  const Job& job() const { return job_; }

 private:
  void wake() override { on_work_(); }
  std::uint64_t memory_bytes() const override { return job_.body.size() + sender_.memory_bytes(); }
  void declare();
  void publish();

  Services& services_;
  const Job job_;
  const std::function<void()> on_work_;
  SessionLink link_{services_.core, services_.config.limits, *this};
  PublishBatches batches_{services_.core, services_.config.limits, link_, job_.first_seq};
  MessageSender sender_{services_, job_.client, batches_, job_.first_seq};
  /// The error for the message or for its retained copy, which can fail independently. If both
  /// fail, a retryable error is kept, so that the caller tries again.
  Outcome refusal_;
  std::optional<Outcome> outcome_;
};

/// Translates the reason why the session core has closed a session.
Outcome outcome_of(const v1::Close& close);

}  // namespace segue::router::mqtt
