#pragma once

#include <map>
#include <string_view>

namespace segue::router::api {

/// Returns the console's files and the OpenAPI description, by file name. The build generates this
/// function; see scripts/cmake/embed.cmake.
const std::map<std::string_view, std::string_view>& embedded_files();

}  // namespace segue::router::api
