#include <google/protobuf/descriptor.h>
#include <gtest/gtest.h>

#include "segue/v1/client.pb.h"

namespace segue {
namespace {

// The build scripts of other clients name these two files, as docs/reference/protocol.md specifies.
TEST(ClientSchema, NeedsOnlyTheSharedTypes) {
  const google::protobuf::FileDescriptor* schema = v1::ClientFrame::descriptor()->file();
  ASSERT_EQ(schema->dependency_count(), 1);
  EXPECT_EQ(schema->dependency(0)->name(), "segue/v1/types.proto");
  EXPECT_EQ(schema->dependency(0)->dependency_count(), 0);
}

}  // namespace
}  // namespace segue
