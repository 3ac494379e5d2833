#pragma once

#include <google/protobuf/text_format.h>

#include <string>

#include "common/base/check.h"

namespace segue {

/// Parses a message in protobuf's text format. Aborts if `text` is invalid.
template <typename Message>
Message text_proto(const std::string& text) {
  Message message;
  SEGUE_CHECK(google::protobuf::TextFormat::ParseFromString(text, &message));
  return message;
}

}  // namespace segue
