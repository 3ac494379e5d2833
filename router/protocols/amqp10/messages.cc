#include "router/protocols/amqp10/messages.h"

#include <fmt/format.h>
#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>

#include <algorithm>

#include "common/base/utf8.h"
#include "common/messages/expiry.h"
#include "common/proto_helpers/error_cause.h"
#include "common/rules/catalog_checks.h"
#include "router/protocols/amqp10/errors.h"
#include "router/protocols/amqp10/header_values.h"
#include "router/protocols/amqp10/section_reader.h"
#include "router/protocols/amqp10/section_writer.h"
#include "router/rabbitmq/properties.h"
#include "router/rabbitmq/rules.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp10 {

namespace {

// Limits all sections except the body, as the frame size does in AMQP 0-9-1. While they are being
// converted, small values take about 50 times their encoded size.
constexpr std::uint64_t kMaxSectionBytes = 128 << 10;

/// Frees a buffer that has held a large body.
void release_if_large(std::string& buffer) {
  if (buffer.capacity() > 1 << 20) std::string().swap(buffer);
}

Result<rabbitmq::Address> address_in(const Value& properties) {
  const Value to = Composite(properties)[kToField];
  if (!to.is_text()) {
    return Status(Code::kPreconditionFailed, "anonymous terminus requires 'to' address to be set");
  }
  Result<rabbitmq::Address> address = rabbitmq::parse_address(to.bytes());
  if (address) return address;
  return Status(Code::kPreconditionFailed,
                fmt::format("bad 'to' address string: {}; {}", printable(to.bytes().substr(0, 255)),
                            address.status().message()));
}

Status read_cc_keys(const Value& keys, v1::MessageHeader& header) {
  bool valid = keys.is_null() || keys.type() == Value::Type::kList;
  for (Value::Elements elements = keys.elements(); valid && !elements.at_end();) {
    const Value key = elements.next();
    valid = key.type() == Value::Type::kString && is_utf8(key.bytes());
    header.add_extra_routing_keys()->assign(key.bytes());
  }
  return valid ? Status() : Status(kInvalidField, "the annotation x-cc must be a list of strings");
}

/// Serializes the headers in name order, so that a batch can share equal results.
void serialize_in_order(const v1::MessageHeader& header, std::string& to) {
  to.resize(header.ByteSizeLong());
  google::protobuf::io::ArrayOutputStream array(to.data(), static_cast<int>(to.size()));
  google::protobuf::io::CodedOutputStream coded(&array);
  coded.SetSerializationDeterministic(true);
  header.SerializeWithCachedSizes(&coded);
}

/// Returns true if `body` holds only the sections of a body, and perhaps a footer.
bool is_encoded_body(std::string_view body) {
  const Result<Sections> sections = Sections::split(body);
  return sections && !sections->body.empty() && sections->body.data() == body.data();
}

void append_header_section(std::string& to, const v1::Properties& properties, bool is_first,
                           std::uint32_t delivery_count) {
  // As in RabbitMQ, the expiry interval of MQTT applies, but is not reported.
  const std::optional<std::int64_t> ttl_ms =
      properties.has_mqtt() ? std::nullopt : parse_expiration(properties.expiration());
  Encoder list(to);
  list.described(Descriptor::kHeader).list([&] {
    list.boolean(properties.delivery_mode() == 2);
    const auto priority = static_cast<std::uint8_t>(std::min(properties.priority(), 255u));
    if (rabbitmq::has_priority(properties)) {
      list.ubyte(priority);
    } else {
      list.null();
    }
    if (ttl_ms) {
      list.uint(static_cast<std::uint32_t>(std::min(*ttl_ms, kMaxTtlMs)));
    } else {
      list.null();
    }
    list.boolean(is_first).uint(delivery_count);
  });
}

Status read_route(const rabbitmq::Address* target, const Sections& sections,
                  v1::MessageHeader& header) {
  Result<rabbitmq::Address> own = rabbitmq::Address();
  if (target == nullptr) {
    own = address_in(sections.properties);
    SEGUE_RETURN_IF_ERROR(own.status());
    target = &*own;
  }
  header.set_exchange(target->exchange);
  header.set_routing_key(target->routing_key);
  return read_cc_keys(sections.annotations.find(kCcAnnotation), header);
}

}  // namespace

std::optional<v1::MessageHeader> routing_header(const rabbitmq::Address* target,
                                                std::string_view start) {
  // The body is the first section that is cut off.
  std::size_t complete = 0;
  for (Reader reader(start); !reader.at_end() && reader.ok();)
    complete += Value::read(reader).encoded().size();
  const Result<Sections> sections = Sections::split(start.substr(0, complete));
  v1::MessageHeader header;
  if (!sections || !read_sections(*sections, *header.mutable_properties()) ||
      !read_route(target, *sections, header))
    return std::nullopt;
  return header;
}

Result<PublishConverter::Converted> PublishConverter::convert(const Session& session,
                                                              const rabbitmq::Address* target,
                                                              std::string_view message,
                                                              RoutingBudget& turn) {
  SEGUE_ASSIGN_OR_RETURN(sections, Sections::split(message));
  if (sections.body.empty()) return Status(kDecodeError, "message has no body");
  const std::size_t max_bytes = std::min(kMaxSectionBytes, session.identity().max_header_bytes);
  release_if_large(joined_body_);
  release_if_large(encoding_);
  encoding_ = sections.annotations.encoded();
  encoding_ += sections.properties.encoded();
  encoding_ += sections.application_properties.encoded();
  std::string_view body(sections.body.data(),
                        sections.body.size() + sections.footer.encoded().size());
  const bool is_data = sections.body_kind == Descriptor::kData;
  if (is_data) {
    body = append_outline(encoding_, sections.body, max_bytes, joined_body_);
    encoding_ += sections.footer.encoded();
  } else if (encoding_.empty()) {
    // An empty field would mean that the message came from another protocol.
    Encoder(encoding_).described(Descriptor::kMessageAnnotations).null();
  }
  if (encoding_.size() + sections.header.encoded().size() > max_bytes) {
    return Status(Code::kContentTooLarge,
                  fmt::format("the message has more than {} bytes besides its body; send fewer "
                              "properties, annotations and data sections",
                              max_bytes));
  }

  const bool has_same_route = target == nullptr ? !had_target_
                                                : target->exchange == header_.exchange() &&
                                                      target->routing_key == header_.routing_key();
  const std::size_t work_bytes = message.size() - (is_data ? body.size() : 0);
  if (!reusable_ || !has_same_route || encoding_ != header_.properties().amqp10_encoding() ||
      sections.header.encoded() != header_section_) {
    reusable_ = false;
    SEGUE_RETURN_IF_ERROR(read_header(target, sections));
    SEGUE_RETURN_IF_ERROR(check_header(session, turn));
    serialize_in_order(header_, serialized_);
    header_section_ = sections.header.encoded();
    had_target_ = target != nullptr;
    reusable_ = true;
  }
  return Converted{serialized_, body, header_.properties().delivery_mode() == 2, work_bytes};
}

Status PublishConverter::read_header(const rabbitmq::Address* target, const Sections& sections) {
  // Clear() on the header would free its properties.
  v1::Properties& properties = *header_.mutable_properties();
  properties.Clear();
  header_.clear_extra_routing_keys();
  SEGUE_RETURN_IF_ERROR(read_sections(sections, properties));
  if (sections.body_kind != Descriptor::kData)
    properties.mutable_type()->assign(rabbitmq::kEncodedBodyType);
  properties.set_amqp10_encoding(encoding_);
  return read_route(target, sections, header_);
}

Status PublishConverter::check_header(const Session& session, RoutingBudget& turn) const {
  const std::optional<v1::Error> error = core_.check_publish(session, header_, turn);
  if (!error) return {};
  // The TTL and the delivery time are valid, so only a user-id can fail a precondition.
  const Code code = code_from_number(error->code());
  const std::string text =
      rabbitmq::error_text(error->cause(), error->text(), session.identity().vhost);
  if (error->cause().reason() == Cause::INTERNAL_EXCHANGE)
    return internal_exchange_refusal(error->cause(), session.identity().vhost);
  return Status(code == Code::kPreconditionFailed ? kPublishRefused : code, text);
}

DeliveryConverter::Converted DeliveryConverter::convert(std::string_view header,
                                                        std::string_view body,
                                                        const History& history,
                                                        const CatalogState& catalog,
                                                        std::string_view vhost) {
  History key = history;
  if (key.offset) key.offset = 0;
  std::size_t work_bytes = 0;
  release_if_large(prefix_);
  if (prefix_.empty() || uses_catalog_ || header != serialized_ || key != history_) {
    serialized_ = header;
    history_ = key;
    convert_header(catalog, vhost);
    work_bytes = header.size();
  }
  prefix_.resize(body_at_);
  if (history.offset) store_number(prefix_.data() + offset_at_, *history.offset, 8);
  if (original_.body.empty() && header_.properties().type() == rabbitmq::kEncodedBodyType) {
    work_bytes += body.size();
    // Clients of other protocols can set that type for any body.
    if (is_encoded_body(body)) return {prefix_, body, {}, work_bytes};
  }
  body = append_data_sections(prefix_, original_.body, body);
  return {prefix_, body, original_.footer.encoded(), work_bytes + original_.body.size()};
}

void DeliveryConverter::convert_header(const CatalogState& catalog, std::string_view vhost) {
  // The publisher's router has checked that the header can be parsed.
  if (!header_.ParseFromString(serialized_)) header_.Clear();
  const v1::Properties& properties = header_.properties();
  const std::string& encoding = properties.amqp10_encoding();
  // A native client can put anything into that field.
  const Result<Sections> stored = Sections::split(encoding);
  const bool has_outline = stored && stored->body_kind == Descriptor::kData;
  implied_.Clear();
  if (!encoding.empty() && stored && (has_outline || stored->body.empty()) &&
      read_sections(*stored, implied_).is_ok()) {
    original_ = *stored;
    if (!has_outline) implied_.mutable_type()->assign(rabbitmq::kEncodedBodyType);
  } else {
    original_ = {};
    implied_.Clear();
  }

  const SectionWriter writer(header_, original_, implied_);
  const bool is_first =
      !history_.redelivered && history_.delivery_count == 0 && !writer.is_dead_letter();
  // An x-death header that the publisher has sent does not count.
  rabbitmq::DeliveryCount count{history_.delivery_count};
  if (writer.is_dead_letter())
    count = rabbitmq::reported_delivery_count(catalog, vhost, header_, count.value);
  uses_catalog_ = count.uses_catalog;

  prefix_.clear();
  // The standard forbids that `released` raises the header's count.
  append_header_section(prefix_, properties, is_first,
                        count.value - std::min(count.value, history_.retry_count));
  writer.append_annotations(prefix_, history_.delivery_count, history_.offset.has_value());
  offset_at_ = prefix_.size() - 8;
  writer.append_properties(prefix_, mqtt_exchange_);
  writer.append_application_properties(prefix_);
  body_at_ = prefix_.size();
}

}  // namespace segue::router::amqp10
