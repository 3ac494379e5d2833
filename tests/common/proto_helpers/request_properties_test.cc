#include "common/proto_helpers/request_properties.h"

#include <google/protobuf/descriptor.h>
#include <gtest/gtest.h>

#include <map>
#include <string>

namespace segue {
namespace {

/// Returns one request for each member of the message's oneof, by the member's name.
template <typename Request>
std::map<std::string, Request> one_of_each(const std::string& oneof) {
  std::map<std::string, Request> requests;
  const auto* members = Request::descriptor()->FindOneofByName(oneof);
  for (int i = 0; i < members->field_count(); ++i) {
    const auto* field = members->field(i);
    Request& request = requests[field->name()];
    if (field->message_type() != nullptr) {
      Request::GetReflection()->MutableMessage(&request, field);
    } else {
      Request::GetReflection()->SetUInt32(&request, field, 1);
    }
  }
  return requests;
}

TEST(TableOfRequests, HasARowForEachRequest) {
  for (const auto& [name, request] : one_of_each<v1::Request>("operation")) {
    const auto row = properties_of(request);
    ASSERT_TRUE(row) << name;
    EXPECT_EQ(row->audit.verb.empty(), row->audit.kind != Audit::Kind::kChange) << name;
  }
  for (const auto& [name, request] : one_of_each<v1::QueueRequest>("kind"))
    EXPECT_TRUE(resend_of(request)) << name;
}

TEST(TableOfRequests, NeverResendsAnUnknownRequest) {
  EXPECT_FALSE(is_resendable(v1::Request()));
  EXPECT_FALSE(is_resendable(v1::QueueRequest()));
}

TEST(TableOfRequests, AuditsEveryDeletionAndNeverResendsOne) {
  for (const auto& [name, request] : one_of_each<v1::Request>("operation")) {
    if (name.find("delete") == std::string::npos) continue;
    EXPECT_FALSE(is_resendable(request)) << name;
    EXPECT_EQ(properties_of(request)->audit.kind, Audit::Kind::kChange) << name;
  }
}

TEST(TableOfRequests, DoesNotResendTheDestructiveFormOfARequest) {
  v1::Request request;
  request.mutable_override_placement()->add_restore();
  EXPECT_TRUE(is_resendable(request));
  request.mutable_override_placement()->add_discard(1);
  EXPECT_FALSE(is_resendable(request));

  request.mutable_node_backup()->set_action(v1::NodeBackup::ACTION_STATUS);
  EXPECT_TRUE(is_resendable(request));
  request.mutable_node_backup()->set_action(v1::NodeBackup::ACTION_CANCEL);
  EXPECT_FALSE(is_resendable(request));

  request.mutable_set_user()->add_set_topic_permissions();
  EXPECT_TRUE(is_resendable(request));
  request.mutable_set_user()->add_delete_topic_permissions();
  EXPECT_FALSE(is_resendable(request));
}

}  // namespace
}  // namespace segue
