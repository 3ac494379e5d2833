#pragma once

#include <cctype>
#include <string>

namespace segue {

/// Converts the name of a protobuf enum value, such as ALARM_NODE_DOWN, to "node_down".
inline std::string enum_text(const std::string& name) {
  std::string text = name.substr(name.find('_') + 1);
  for (char& c : text) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return text;
}

}  // namespace segue
