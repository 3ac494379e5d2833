#include "common/proto_helpers/request_properties.h"

#include "common/names/reply_queue.h"

// The switches have no default, so that a new request does not compile until it has a row.
//
// A request is safe to resend if it only reads, or if it sets a state that its caller still wants.
// It is not safe if the second attempt could remove what was created in the meantime, create a
// second object, or hide the result of the first attempt.

namespace segue {
namespace {

constexpr Audit kNotAudited{Audit::Kind::kOnlyRefusal, ""};
constexpr Audit kAuditedRead{Audit::Kind::kRead, ""};

constexpr Audit audited_change(std::string_view verb) {
  return {Audit::Kind::kChange, verb};
}

constexpr Audit audit_if(bool condition, Audit audit) {
  return condition ? audit : kNotAudited;
}

constexpr Resend resend_if(bool condition) {
  return condition ? Resend::kSafe : Resend::kUnsafe;
}

// A node refuses a second start, and a second cancellation could abort a later backup.
bool is_backup_query(const v1::NodeBackup& backup) {
  return backup.action() == v1::NodeBackup::ACTION_STATUS;
}

bool starts_or_cancels(const v1::NodeBackup& backup) {
  return backup.action() == v1::NodeBackup::ACTION_START ||
         backup.action() == v1::NodeBackup::ACTION_PREPARE ||
         backup.action() == v1::NodeBackup::ACTION_CANCEL;
}

// Restored records carry versions. The other overrides destroy copies of a shard.
bool only_restores(const v1::OverridePlacement& change) {
  return !change.has_force_leader() && change.discard().empty();
}

// A repeated removal would report its messages as missing.
Resend resend_of_take(const v1::TakeMessages& take) {
  return resend_if(take.action() == v1::TakeMessages::ACTION_RESERVE);
}

Audit audit_of_take(const v1::TakeMessages& take) {
  if (take.action() == v1::TakeMessages::ACTION_RESERVE) return kAuditedRead;
  if (take.action() == v1::TakeMessages::ACTION_RETRY)
    return audited_change("ended the backoff of selected messages of queue");
  return audited_change(take.action() == v1::TakeMessages::ACTION_PURGE
                            ? "purged selected messages of queue"
                            : "moved or exported messages out of queue");
}

Audit audit_of_declare(const v1::QueueDeclare& declare) {
  if (declare.has_paused())
    return audited_change(declare.paused() ? "paused queue" : "resumed queue");
  return audit_if(declare.update(), audited_change("changed queue"));
}

}  // namespace

std::optional<RequestProperties> properties_of(const v1::Request& request) {
  using enum About;
  using enum Resend;
  using Request = v1::Request;
  using Row = RequestProperties;
  switch (request.operation_case()) {
    // ---- Queues
    case Request::kQueueDeclare: {
      // The broker generates a name for each unnamed declare, so it would create a second queue.
      const v1::QueueDeclare& declare = request.queue_declare();
      return Row{resend_if(declare.passive() || !declare.name().empty()), audit_of_declare(declare),
                 kQueue};
    }
    case Request::kQueueDelete:
      return Row{kUnsafe, audited_change("deleted queue"), kQueue};
    case Request::kQueuePurge:
      return Row{kUnsafe, audited_change("purged queue"), kQueue};
    case Request::kChangePosition:
      return Row{kUnsafe, audited_change("changed a position in stream"), kQueue};
    case Request::kCancelDelayed:
      return Row{kUnsafe, audited_change("cancelled delayed messages of queue"), kQueue};
    case Request::kQueueStatus:
    case Request::kListSegments:
      return Row{kSafe, kNotAudited, kQueue};

    // ---- Messages. A consumer ends with its session, so its requests mean nothing in the next.
    case Request::kConsume:
      return Row{kUnsafe, audit_if(!is_reply_queue(request.consume().queue()), kAuditedRead),
                 kQueue};
    case Request::kCancel:
    case Request::kQos:
      return Row{kUnsafe, kNotAudited, kVhost};
    case Request::kGet:
      return Row{kUnsafe, kAuditedRead, kQueue};
    case Request::kRemoveMessage:
      return Row{kUnsafe, audited_change("removed selected messages of queue"), kQueue};
    case Request::kTakeMessages:
      return Row{resend_of_take(request.take_messages()), audit_of_take(request.take_messages()),
                 kQueue};
    case Request::kCancelJob:
      return Row{kUnsafe, audited_change("cancelled jobs of queue"), kQueue};
    case Request::kBrowse:
      return Row{kSafe, kAuditedRead, kQueue};
    case Request::kTrace:  // a trace that was started twice ends by itself
      return Row{kSafe, kAuditedRead, kVhost};

    // ---- Exchanges, bindings and policies
    case Request::kExchangeDeclare:
    case Request::kBind:
      return Row{kSafe, kNotAudited, kVhost};
    case Request::kUnbind:  // a binding is identified by its content, and holds no data
      return Row{kSafe, audit_if(request.unbind().is_audited(), audited_change("deleted")), kVhost};
    case Request::kExchangeDelete:
      return Row{kUnsafe, audited_change("deleted exchange"), kVhost};
    case Request::kSetPolicy:
      return Row{kSafe, audited_change("set policy"), kVhost};
    case Request::kDeletePolicy:
      return Row{kUnsafe, audited_change("deleted policy"), kVhost};

    // ---- Virtual hosts, users and sessions
    case Request::kVhostDeclare:
      return Row{kSafe, audited_change("declared virtual host"), kCluster};
    case Request::kVhostDelete:
      return Row{kUnsafe, audited_change("deleted virtual host"), kCluster};
    case Request::kSetUser: {
      // The expected hash would no longer match after the first attempt.
      const v1::UserChange& user = request.set_user();
      const bool only_sets =
          user.expected_password_hash().empty() && user.delete_topic_permissions().empty();
      return Row{resend_if(only_sets), audited_change("set user"), kCluster};
    }
    case Request::kDeleteUser:
      return Row{kUnsafe, audited_change("deleted user"), kCluster};
    case Request::kSetPermission:
      return Row{kSafe, audited_change("set the permissions of"), kPermission};
    case Request::kDeletePermission:
      return Row{kUnsafe, audited_change("deleted the permissions of"), kPermission};
    case Request::kCloseSession:
      return Row{kUnsafe, audited_change("closed connection"), kCluster};

    // ---- The cluster
    case Request::kChangeCluster:
      return Row{
          kSafe,
          audit_if(!request.change_cluster().dry_run(), audited_change("changed the cluster:")),
          kCluster};
    case Request::kOverridePlacement:
      return Row{resend_if(only_restores(request.override_placement())),
                 audited_change("overrode the placement on"), kCluster};
    case Request::kNodeBackup: {
      const v1::NodeBackup& backup = request.node_backup();
      return Row{resend_if(is_backup_query(backup)),
                 audit_if(starts_or_cancels(backup), audited_change("controlled a backup:")),
                 kCluster};
    }
    case Request::kCollectGarbage: {
      const bool is_query = request.collect_garbage().action() == v1::CollectGarbage::ACTION_STATUS;
      return Row{kSafe, audit_if(!is_query, audited_change("controlled garbage collection:")),
                 kCluster};
    }

    // ---- Listings and reports
    case Request::kListBindings: {
      // A client assembles an export from listings. The one without a filter is in every export.
      const v1::ListBindings& list = request.list_bindings();
      const bool lists_all =
          list.exchange().empty() && list.queue().empty() && list.to_exchange().empty();
      return Row{kSafe, audit_if(lists_all, kAuditedRead), kVhost};
    }
    case Request::kListUsers:
      return Row{kSafe, kAuditedRead, kCluster};
    case Request::kListQueues:
    case Request::kListAttention:
    case Request::kListExchanges:
    case Request::kListExchangeRates:
    case Request::kListPolicies:
    case Request::kListConsumers:
    case Request::kListPublishers:
    case Request::kExplainRoute:
    case Request::kCheckAccess:
    case Request::kCheckPublish:
      return Row{kSafe, kNotAudited, kVhost};
    case Request::kListVhosts:
    case Request::kListSessions:
    case Request::kClusterStatus:
    case Request::kShardStatus:
    case Request::kReadHistory:
      return Row{kSafe, kNotAudited, kCluster};

    case Request::OPERATION_NOT_SET:
      break;
  }
  return std::nullopt;
}

std::optional<Resend> resend_of(const v1::QueueRequest& request) {
  using Request = v1::QueueRequest;
  switch (request.kind_case()) {
    case Request::kGet:  // the node requeues an unacknowledged message of the lost reply
      return resend_if(!request.get().no_ack());
    case Request::kBackup:
      return resend_if(is_backup_query(request.backup()));
    case Request::kOverridePlacement:
      return resend_if(only_restores(request.override_placement()));
    case Request::kTakeMessages:
      return resend_of_take(request.take_messages());
    case Request::kRetryMessages:
    case Request::kPurge:
    case Request::kCancelDelayed:
    case Request::kChangePosition:
      return Resend::kUnsafe;
    case Request::kStatus:
    case Request::kCheckDelete:
    case Request::kListSegments:
    case Request::kCollectGarbage:
    case Request::kBrowse:
    case Request::kVhostBytes:
    case Request::kReportShards:
    case Request::kAttach:
    case Request::kSampleQueues:
    case Request::kRecordHistory:
    case Request::kReadHistory:
    case Request::kTrace:
    case Request::kRaiseFences:
      return Resend::kSafe;
    case Request::KIND_NOT_SET:
      break;
  }
  return std::nullopt;
}

bool is_resendable(const v1::Request& request) {
  const std::optional<RequestProperties> properties = properties_of(request);
  return properties && properties->resend == Resend::kSafe;
}

bool is_resendable(const v1::QueueRequest& request) {
  return resend_of(request) == Resend::kSafe;
}

bool is_for_recovery(const v1::QueueRequest& request) {
  return request.has_report_shards() || request.has_override_placement();
}

}  // namespace segue
