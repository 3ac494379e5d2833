#pragma once

#include <optional>
#include <string_view>

#include "segue/v1/client.pb.h"
#include "segue/v1/peer.pb.h"

namespace segue {

/// Whether a request may be sent again after its reply was lost, although it may have taken effect.
enum class Resend { kSafe, kUnsafe };

/// What the audit log records of a request. It records the refusal of any request.
struct Audit {
  enum class Kind {
    kOnlyRefusal,
    kRead,    // the request reads messages, password hashes or all definitions
    kChange,  // it is administrative or destructive, and also appears in the cluster's event log
  };

  Kind kind;
  std::string_view verb;  // of a change; its event's text starts with it
};

/// What a request is about. This decides where its event is shown, and to whom.
enum class About {
  kQueue,       // the queue that it names
  kVhost,       // other objects in the session's virtual host
  kPermission,  // a user's permissions in one virtual host
  kCluster,     // nothing that belongs to a single virtual host
};

/// How clients and routers treat a request. The router's access.cc has its permissions.
struct RequestProperties {
  Resend resend;
  Audit audit;
  About about;
};

/// Returns the row of `request` in the table of all requests, or nullopt if it has no operation
/// that this version knows.
std::optional<RequestProperties> properties_of(const v1::Request& request);

/// Returns the same decision as RequestProperties::resend for a router's request to a node.
std::optional<Resend> resend_of(const v1::QueueRequest& request);

/// These return true if the table allows resending `request`. An unknown request is never resent.
bool is_resendable(const v1::Request& request);
bool is_resendable(const v1::QueueRequest& request);

/// Returns true if an operator needs `request` to bring back the shard that stores the catalog. A
/// router sends it in a frame of its own, which may overtake those that wait for the catalog.
bool is_for_recovery(const v1::QueueRequest& request);

}  // namespace segue
