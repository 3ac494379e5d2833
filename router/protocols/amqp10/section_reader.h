#pragma once

#include <string_view>

#include "router/protocols/amqp10/sections.h"

namespace segue::router::amqp10 {

/// The positions of the fields in the properties section.
enum PropertyField : std::size_t {
  kMessageIdField,
  kUserIdField,
  kToField,
  kSubjectField,
  kReplyToField,
  kCorrelationIdField,
  kContentTypeField,
  kContentEncodingField,
  kExpiryTimeField,
  kCreationTimeField,
  kGroupIdField,
  kGroupSequenceField,
  kReplyToGroupIdField,
};

inline constexpr std::string_view kTypeAnnotation = "x-basic-type";
/// Holds further routing keys, like the header CC.
inline constexpr std::string_view kCcAnnotation = "x-cc";
/// Precedes a UUID in an id.
inline constexpr std::string_view kUuidPrefix = "urn:uuid:";

/// Returns the header that an annotation with this key becomes, or "" if there is none.
std::string_view header_of_annotation(const Value& key);

/// Converts all sections except the body and the footer into `properties`, which must be empty.
/// Returns kDecodeError if a field has the wrong type, and ACCESS_REFUSED for a binary user-id.
Status read_sections(const Sections& sections, v1::Properties& properties);

}  // namespace segue::router::amqp10
