#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "router/protocols/mqtt/context.h"

namespace segue::router::mqtt {

/// Publishes a few messages on a client's behalf, in a session of its own. It can therefore outlive
/// the client's connection, and use another producer id. Not thread-safe.
class Courier final : private SessionLink::Owner {
 public:
  struct Job {
    /// Selects the virtual host and the permissions.
    Client client;
    /// The identity under which shards deduplicate the messages. See v1::ShardPublish.
    std::string producer_id;
    std::uint64_t producer_epoch = 0;
    std::uint64_t first_seq = 1;
    /// True if messages with lower sequence numbers may still be resent.
    bool keeps_earlier = false;
    /// If true, nothing is published if the client's session queue has a consumer.
    bool unless_connected = false;
    /// Only the last header may have a direct_queue, which is then declared if it is missing.
    std::vector<v1::MessageHeader> headers = {};
    std::string body = {};
  };

  /// Starts the job. Calls `on_work` whenever poll() has work.
  Courier(Services& services, Job job, std::function<void()> on_work);

  /// Returns the outcome once all messages are confirmed, or one has failed.
  const std::optional<Outcome>& poll();

 private:
  void wake() override { on_work_(); }
  std::uint64_t memory_bytes() const override { return job_.body.size(); }
  void declare();
  void publish();

  Services& services_;
  const Job job_;
  const std::function<void()> on_work_;
  SessionLink link_{services_.core, services_.config.limits, *this};
  PublishBatches batches_{services_.core, services_.config.limits, link_, job_.first_seq};
  std::optional<Outcome> outcome_;
};

/// Translates the reason why the session core has closed a session.
Outcome outcome_of(const v1::Close& close);

}  // namespace segue::router::mqtt
