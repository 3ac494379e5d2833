#pragma once

#include <google/protobuf/arena.h>
#include <google/protobuf/stubs/common.h>

namespace segue {

/// Creates an empty message. `arena` owns the message and all of its fields.
template <typename Message>
Message* create_in_arena(google::protobuf::Arena& arena) {
#if GOOGLE_PROTOBUF_VERSION >= 5026000
  return google::protobuf::Arena::Create<Message>(&arena);
#else
  // In these versions, Create() would allocate the fields on the heap.
  return google::protobuf::Arena::CreateMessage<Message>(&arena);
#endif
}

}  // namespace segue
