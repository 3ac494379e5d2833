#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace segue::demo {

/// The routing key of records from a plain text file.
inline constexpr const char* kLineKey = "lines.plain";

/// Converts `text` to one word of a routing key, at most 100 bytes long. Replaces bytes other than
/// letters, digits, `_`, `+` and `-` with `-`. Returns "unknown" for empty text.
std::string topic_word(std::string_view text);

/// Returns "<section>.<priority>", with topic_word() applied to both parts.
std::string topic_key(std::string_view section, std::string_view priority);

/// Returns true if the topic `pattern` matches `key`. Deliberately independent of the broker's
/// matcher, so that the demo can detect bugs in it.
bool topic_matches(std::string_view pattern, std::string_view key);

/// Returns true if any of `patterns` matches `key`.

bool any_topic_matches(const std::vector<std::string>& patterns, std::string_view key);

}  // namespace segue::demo
