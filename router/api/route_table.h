#pragma once

#include <string>
#include <string_view>

#include "router/api/call.h"

namespace segue::router::api {

/// Finds the operation for a request. Thread-safe.
class RouteTable {
 public:
  struct Match {
    const Route* route = nullptr;  // null if no route has both the path and the method
    Call::Parameters parameters;
    std::string allowed_methods;  // those of the routes with the path, separated by commas
  };

  RouteTable();

  /// Requires that the URL's first segment is "api".
  Match find(std::string_view method, const Url& url) const;

 private:
  Routes routes_;
};

}  // namespace segue::router::api
