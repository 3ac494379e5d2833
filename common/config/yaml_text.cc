#include "common/config/yaml_text.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/config/config_tree.h"
#include "common/config/config_values.h"
#include "common/json/writer/json_output.h"

namespace segue {

namespace {

/// Maximum number of values in a YAML document. It is high because a definitions file can list
/// every queue and binding of a cluster.
constexpr std::size_t kMaxValues = 10'000'000;

using ReadScalar = JsonValue (*)(const std::string& unquoted);

JsonValue literal_scalar(const std::string& text) {
  const Result<JsonValue> value = parse_json(text);
  const bool is_literal = value && (value->is_boolean() || value->is_number());
  return is_literal && value->dump() == text ? *value : JsonValue(text);
}

JsonValue typed_scalar(const std::string& text) {
  static const RE2 kInteger("(?:(-)|\\+)?0*([0-9]+)");
  static const RE2 kHex("0x([0-9a-fA-F]+)");
  static const RE2 kOctal("0o([0-7]+)");
  static const RE2 kFloat(
      R"([-+]?((\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?|\.(inf|Inf|INF))|\.(nan|NaN|NAN))");
  if (text == "true" || text == "True" || text == "TRUE") return true;
  if (text == "false" || text == "False" || text == "FALSE") return false;
  if (text.find_first_of("+-.0123456789") != 0) return text;
  std::int64_t number = 0;
  if (RE2::FullMatch(text, kHex, RE2::Hex(&number)) ||
      RE2::FullMatch(text, kOctal, RE2::Octal(&number)))
    return number;
  if (std::string sign, digits; RE2::FullMatch(text, kInteger, &sign, &digits)) {
    // parse_json() keeps the digits of an integer that does not fit 64 bits.
    const Result<JsonValue> integer = parse_json(sign + digits);
    return integer ? *integer : JsonValue(text);
  }
  if (!RE2::FullMatch(text, kFloat)) return text;
  std::string real = text;
  if (std::isalpha(static_cast<unsigned char>(text.back())) != 0) std::erase(real, '.');  // .inf
  return std::strtod(real.c_str(), nullptr);
}

JsonValue value_of_node(const ConfigNode& node, ReadScalar read_scalar) {
  switch (node.kind) {
    case ConfigNode::Kind::kNull:
      break;
    case ConfigNode::Kind::kScalar:
      return node.in_quotes ? JsonValue(node.scalar) : read_scalar(node.scalar);
    case ConfigNode::Kind::kMap: {
      JsonValue::object_t members;
      members.reserve(node.entries.size());
      for (const ConfigNode::Entry& entry : node.entries) {
        members.emplace_back(entry.key, value_of_node(entry.value, read_scalar));
      }
      return JsonValue(std::move(members));
    }
    case ConfigNode::Kind::kList: {
      JsonValue::array_t items;
      for (const ConfigNode& item : node.items) items.push_back(value_of_node(item, read_scalar));
      return JsonValue(std::move(items));
    }
  }
  return JsonValue();
}

void find_missing_values(const ConfigNode& node, std::span<const std::string_view> may_be_empty,
                         ConfigProblems& problems) {
  for (const ConfigNode::Entry& entry : node.entries) {
    const bool is_listed = std::ranges::count(may_be_empty, entry.key) > 0;
    if (entry.value.absence != ConfigNode::Absence::kNone && !is_listed) {
      problems.add(entry.position, entry.key,
                   "expected a value, or \"\" for empty text, found " + describe(entry.value));
    }
    // The keys of a table such as `arguments` are the user's own, even if they match a listed one.
    const bool is_table = is_listed && entry.value.kind == ConfigNode::Kind::kMap;
    find_missing_values(entry.value, is_table ? may_be_empty.first(0) : may_be_empty, problems);
  }
  for (const ConfigNode& item : node.items) find_missing_values(item, may_be_empty, problems);
}

// Returns true if `text` is safe to write without quotes in any YAML version.
bool is_plain(std::string_view text) {
  static constexpr std::string_view kWords[] = {"null", "true", "false", "yes", "no", "on",
                                                "off",  "y",    "n",     "inf", "nan"};
  if (text.empty() || std::isalpha(static_cast<unsigned char>(text.front())) == 0) return false;
  if (!is_alphanumeric(text, "_-.")) return false;
  std::string lower(text);
  std::transform(lower.begin(), lower.end(), lower.begin(),
                 [](unsigned char c) { return static_cast<char>(std::tolower(c)); });
  return std::find(std::begin(kWords), std::end(kWords), lower) == std::end(kWords);
}

// json_quoted() also escapes DEL, which makes its result a valid YAML string.
std::string quoted_text(std::string_view text) {
  return is_plain(text) ? std::string(text) : json_quoted(text);
}

// YAML::Emitter is not used, because it replaces characters such as U+FFFE and does not escape DEL.
class YamlWriter {
 public:
  /// Writes `value`, indented by `depth` levels.
  void write(const JsonValue& value, std::size_t depth) {
    if (value.is_object() && !value.empty()) {
      for (const auto& [name, member] : value.items()) {
        begin_line(depth);
        out_ += quoted_text(name) + ":";
        write_member(member, depth + 1);
      }
    } else if (is_nested(value)) {
      for (const JsonValue& item : value) {
        begin_line(depth);
        out_ += "-";
        // A nested item starts on the same line as its dash.
        if (is_nested(item)) {
          out_ += " ";
          in_line_ = true;
          write(item, depth + 1);
        } else {
          out_ += fmt::format(" {}\n", leaf(item));
        }
      }
    } else {
      out_ += leaf(value) + "\n";
    }
  }
  std::string take() { return std::move(out_); }

 private:
  static bool is_nested(const JsonValue& value) { return value.is_structured() && !value.empty(); }
  static std::string leaf(const JsonValue& value) {
    if (const auto* text = as_string(value)) return quoted_text(*text);
    if (const auto digits = big_integer_digits(value)) return *digits;
    if (value.is_number_float()) return JsonWriter().exact(value.get<double>()).take();
    return value.dump();
  }
  void begin_line(std::size_t depth) {
    if (!std::exchange(in_line_, false)) out_.append(depth * 2, ' ');
  }
  void write_member(const JsonValue& member, std::size_t depth) {
    if (!is_nested(member)) {
      out_ += fmt::format(" {}\n", leaf(member));
      return;
    }
    out_ += "\n";
    write(member, depth);
  }

  std::string out_;
  bool in_line_ = false;
};

}  // namespace

Result<JsonValue> parse_yaml(std::string_view text, std::string_view file_name) {
  ConfigProblems problems(file_name);
  const std::optional<ConfigNode> tree = parse_config_tree(text, problems, kMaxValues);
  SEGUE_RETURN_IF_ERROR(problems.to_status());
  return value_of_node(*tree, literal_scalar);
}

Result<JsonValue> parse_typed_yaml(std::string_view text, std::string_view file_name,
                                   std::span<const std::string_view> may_be_empty) {
  ConfigProblems problems(file_name);
  const std::optional<ConfigNode> tree = parse_config_tree(text, problems, kMaxValues);
  if (tree) find_missing_values(*tree, may_be_empty, problems);
  SEGUE_RETURN_IF_ERROR(problems.to_status());
  return value_of_node(*tree, typed_scalar);
}

std::string yaml_text(const JsonValue& value) {
  YamlWriter writer;
  writer.write(value, 0);
  return writer.take();
}

}  // namespace segue
