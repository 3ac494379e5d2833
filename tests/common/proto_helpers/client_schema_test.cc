#include <google/protobuf/descriptor.h>
#include <gtest/gtest.h>

#include "segue/v1/client.pb.h"

namespace segue {
namespace {

// The build scripts of other clients name these three files, as docs/reference/protocol.md
// specifies.
TEST(ClientSchema, NeedsOnlyTheSharedTypes) {
  const google::protobuf::FileDescriptor* schema = v1::ClientFrame::descriptor()->file();
  ASSERT_EQ(schema->dependency_count(), 2);
  const google::protobuf::FileDescriptor* shared = schema->dependency(0);
  const google::protobuf::FileDescriptor* types = schema->dependency(1);
  EXPECT_EQ(shared->name(), "segue/v1/shared.proto");
  EXPECT_EQ(types->name(), "segue/v1/types.proto");
  ASSERT_EQ(shared->dependency_count(), 1);
  EXPECT_EQ(shared->dependency(0), types);
  EXPECT_EQ(types->dependency_count(), 0);
}

}  // namespace
}  // namespace segue
