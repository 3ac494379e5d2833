#pragma once

#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/status.h"
#include "common/messages/key_source.h"
#include "segue/v1/client.pb.h"

namespace segue {

/// A message from a queue, an export or a backup.
struct StoredMessage {
  v1::MessageHeader header;
  SharedBytes body;
};

/// Returns the messages of a batch, whose concatenated bodies are `bodies`.
std::vector<StoredMessage> messages_of(const v1::MessageBatch& batch, const SharedBytes& bodies);

/// A session with the broker, through which the CLI or the HTTP API selects and moves messages.
/// Each function blocks until it has its result.
class MessageSession {
 public:
  virtual ~MessageSession() = default;
  /// Returns the reply or its error. Stores the reply's message bodies in `bodies`.
  virtual Result<v1::Reply> request(const v1::Request& request, std::string& bodies) = 0;
  /// Publishes the messages in order. Returns for each OK once it is confirmed, NO_ROUTE if it has
  /// matched no queue, or another error.
  virtual std::vector<Status> publish(const std::vector<StoredMessage>& messages) = 0;
  /// Returns true if a scan should hand control back to its caller, because its time is up or
  /// nobody waits for it any more. Scans ask after each message, so it must be cheap.
  virtual bool must_pause() = 0;

  Result<v1::Reply> call(const v1::Request& request);
  Result<v1::QueueDescription> describe(const std::string& queue);
};

/// Returns true if an operation that has failed with `error` may still have taken effect.
bool is_unknown_outcome(const Status& error);

/// Returns the effective value of a queue argument, which a policy may set. Empty if it is unset.
const v1::FieldValue& setting_of(const v1::QueueDescription& queue, std::string_view name);
bool has_groups(const v1::QueueDescription& queue);
/// Returns nullopt if the queue has no x-key-source.
std::optional<KeySource> key_source_of(const v1::QueueDescription& queue);

}  // namespace segue
