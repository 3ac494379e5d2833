#include "common/config/automatic_moves.h"

#include "common/config/config_values.h"

namespace segue {

Result<AutomaticMoves> parse_automatic_moves(std::string_view text) {
  if (text.empty()) return AutomaticMoves{};
  if (text == "on" || text == "true") return AutomaticMoves{.is_on = true};
  if (text == "off" || text == "false") return AutomaticMoves{.is_on = false};
  const Result<std::chrono::milliseconds> period = parse_duration(text);
  if (!period || *period < std::chrono::seconds(1) || *period > std::chrono::days(1))
    return unexpected_value("on, off, or a duration from 1s to 1d", text);
  return AutomaticMoves{.is_on = true, .period = *period};
}

}  // namespace segue
