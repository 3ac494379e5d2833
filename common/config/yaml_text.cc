#include "common/config/yaml_text.h"

#include <fmt/format.h>
#include <algorithm>
#include <cctype>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "common/config/config_tree.h"
#include "common/config/config_values.h"
#include "common/json/writer/json_output.h"

namespace segue {

namespace {

/// Maximum number of values in a YAML document. It is high because a definitions file can list
/// every queue and binding of a cluster.
constexpr std::size_t kMaxValues = 10'000'000;

bool is_number(std::string_view text) {
  if (text.starts_with('-')) text.remove_prefix(1);
  return !text.empty() && std::isdigit(static_cast<unsigned char>(text.front())) != 0 &&
         text.find_first_not_of("0123456789.eE+-") == std::string_view::npos;
}

JsonValue scalar(const ConfigNode& node) {
  const std::string& text = node.scalar;
  if (node.in_quotes) return JsonValue(text);
  if (text.empty() || text == "~" || text == "null") return JsonValue();
  if (text == "true" || text == "false") return JsonValue(text == "true");
  if (is_number(text)) {
    if (auto number = parse_json(text)) return *std::move(number);
  }
  return JsonValue(text);
}

JsonValue value_of_node(const ConfigNode& node) {
  switch (node.kind) {
    case ConfigNode::Kind::kNull:
      break;
    case ConfigNode::Kind::kScalar:
      return scalar(node);
    case ConfigNode::Kind::kMap: {
      JsonValue::object_t members;
      members.reserve(node.entries.size());
      for (const ConfigNode::Entry& entry : node.entries) {
        members.emplace_back(entry.key, value_of_node(entry.value));
      }
      return JsonValue(std::move(members));
    }
    case ConfigNode::Kind::kList: {
      JsonValue::array_t items;
      for (const ConfigNode& item : node.items) items.push_back(value_of_node(item));
      return JsonValue(std::move(items));
    }
  }
  return JsonValue();
}

void find_repeated_keys(const ConfigNode& node, ConfigProblems& problems) {
  std::set<std::string_view> keys;
  for (const ConfigNode::Entry& entry : node.entries) {
    if (!keys.insert(entry.key).second) {
      problems.add(entry.position, fmt::format("key {} appears twice", in_quotes(entry.key)));
    }
    find_repeated_keys(entry.value, problems);
  }
  for (const ConfigNode& item : node.items) find_repeated_keys(item, problems);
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
  if (tree) find_repeated_keys(*tree, problems);
  SEGUE_RETURN_IF_ERROR(problems.to_status());
  return value_of_node(*tree);
}

std::string yaml_text(const JsonValue& value) {
  YamlWriter writer;
  writer.write(value, 0);
  return writer.take();
}

}  // namespace segue
