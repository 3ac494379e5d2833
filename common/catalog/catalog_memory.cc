#include "common/catalog/catalog_memory.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>

#include <algorithm>
#include <string_view>

namespace segue {
namespace {

// The memory of an empty object, including its index entries and a queue's state on its node.
constexpr std::uint64_t kObjectMemory = 2048;
// Text is stored in each copy of its object, and in the keys of indexes.
constexpr std::uint64_t kMemoryPerTextByte = 6;
// A nested message, such as a value or an entry of a table, takes this much even if it is empty.
constexpr std::uint64_t kNestedMessageMemory = 224;

/// Adds the contents of a serialized message to `cost`. Reflection would be simpler, but it leaves
/// a second copy of every map in the message.
void add_contents(const google::protobuf::Descriptor& type, std::string_view bytes,
                  ObjectCost& cost) {
  using Wire = google::protobuf::internal::WireFormatLite;
  if (&type == v1::FieldValue::descriptor()) ++cost.values;
  google::protobuf::io::CodedInputStream input(reinterpret_cast<const std::uint8_t*>(bytes.data()),
                                               static_cast<int>(bytes.size()));
  while (const std::uint32_t tag = input.ReadTag()) {
    int size = 0;
    if (Wire::GetTagWireType(tag) != Wire::WIRETYPE_LENGTH_DELIMITED ||
        !input.ReadVarintSizeAsInt(&size)) {
      (void)Wire::SkipField(&input, tag);
      continue;
    }
    const std::string_view content = bytes.substr(input.CurrentPosition(), size);
    (void)input.Skip(size);
    const auto* const field = type.FindFieldByNumber(Wire::GetTagFieldNumber(tag));
    const auto* const nested = field == nullptr ? nullptr : field->message_type();
    cost.bytes += nested != nullptr ? kNestedMessageMemory : kMemoryPerTextByte * content.size();
    if (nested != nullptr) add_contents(*nested, content, cost);
  }
}

/// Returns ObjectCost::vhost. Permissions and operator policies restrict a virtual host, so an
/// administrator must be able to set them even when it is full.
std::string charged_vhost(const google::protobuf::Message& object) {
  const auto* const field = object.GetDescriptor()->FindFieldByName("vhost");
  const auto* const policy = dynamic_cast<const v1::PolicyDefinition*>(&object);
  if (field == nullptr || (policy != nullptr && policy->is_operator()) ||
      object.GetDescriptor() == v1::PermissionDefinition::descriptor())
    return "";
  return object.GetReflection()->GetString(object, field);
}

}  // namespace

ObjectCost cost_of(const google::protobuf::Message* object) {
  if (object == nullptr) return {};
  ObjectCost cost{charged_vhost(*object), kObjectMemory, 0};
  add_contents(*object->GetDescriptor(), object->SerializeAsString(), cost);
  // Each partition is served like a queue without arguments.
  if (const auto* const queue = dynamic_cast<const v1::QueueDefinition*>(object)) {
    const std::uint64_t names = queue->vhost().size() + queue->name().size();
    cost.bytes += (kObjectMemory + kMemoryPerTextByte * names) * queue->partitions().size();
    cost.queue = queue->name();
  }
  // The right to use a queue also covers an exchange with its name, so the two share an account.
  if (const auto* const binding = dynamic_cast<const v1::BindingDefinition*>(object))
    cost.queue = binding->to_exchange().empty() ? binding->queue() : binding->to_exchange();
  return cost;
}

ObjectCost cost_of(const v1::CatalogChange& change) {
  const auto* const field = v1::CatalogChange::descriptor()->FindFieldByNumber(change.kind_case());
  if (field == nullptr || field->message_type() == nullptr) return {};
  return cost_of(&v1::CatalogChange::GetReflection()->GetMessage(change, field));
}

std::uint64_t catalog_memory_limit(std::uint64_t memory_limit) {
  // Matches the point at which a node reports a memory shortage.
  constexpr std::uint64_t kProgramMemory = 40 << 20;
  constexpr std::uint64_t kMinimum = 1 << 20;  // for the tiny nodes of simulations
  return std::max(kMinimum, (memory_limit - std::min(memory_limit / 2, kProgramMemory)) / 8 * 5);
}

}  // namespace segue
