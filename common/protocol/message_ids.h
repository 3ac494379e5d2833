#pragma once

#include <cstddef>
#include <string_view>

namespace segue {

/// The header that carries a message's deduplication id, and the id's maximum length.
inline constexpr std::string_view kDeduplicationHeader = "x-deduplication-id";
inline constexpr std::size_t kMaxDeduplicationId = 255;

// These functions scan a serialized MessageHeader without fully parsing it. They return a view into
// it, which is empty if the field is absent or the header is malformed.

/// Returns Properties.group_id.
std::string_view find_group_id(std::string_view header);

/// Returns the string or bytes value of kDeduplicationHeader.
std::string_view find_deduplication_id(std::string_view header);

}  // namespace segue
