#include "common/zmq/name_lookup.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netdb.h>
#include <sys/socket.h>

#include <algorithm>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>

#include "common/text/host_port.h"

namespace segue {

namespace {

constexpr std::string_view kTcpScheme = "tcp://";

bool is_address(const std::string& host) {
  in_addr address{};
  return host.starts_with('[') || inet_pton(AF_INET, host.c_str(), &address) == 1;
}

}  // namespace

std::shared_ptr<const NameLookup> NameLookup::start(std::string host, Resolver resolver,
                                                    std::shared_ptr<Wakeup> done) {
  auto lookup = std::make_shared<NameLookup>();
  try {
    std::thread([lookup, host = std::move(host), resolver = std::move(resolver), done] {
      lookup->finish(resolver(host));
      done->signal();
    }).detach();  // getaddrinfo() cannot be cancelled, so joining could block
  } catch (const std::system_error& error) {
    lookup->finish(Status(Code::kResourceError,
                          fmt::format("cannot start a resolver thread: {}", error.what())));
    done->signal();
  }
  return lookup;
}

void NameLookup::finish(Result<std::vector<std::string>> addresses) {
  addresses_ = std::move(addresses);
  done_.store(true, std::memory_order_release);
}

Result<std::vector<std::string>> NameLookup::system_resolver(const std::string& host) {
  addrinfo hints{};
  hints.ai_family = AF_UNSPEC;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (const int failed = getaddrinfo(host.c_str(), nullptr, &hints, &found); failed != 0) {
    return Status(Code::kInvalidConfig, gai_strerror(failed));
  }
  std::vector<std::string> addresses;
  for (const addrinfo* at = found; at != nullptr; at = at->ai_next) {
    char text[NI_MAXHOST];
    if (getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) !=
        0) {
      continue;
    }
    if (std::find(addresses.begin(), addresses.end(), text) == addresses.end()) {
      addresses.emplace_back(text);
    }
  }
  freeaddrinfo(found);
  if (addresses.empty()) return Status(Code::kInvalidConfig, "no addresses returned");
  return addresses;
}

std::string endpoint_with_scheme(const std::string& endpoint) {
  return endpoint.find("://") == std::string::npos ? std::string(kTcpScheme) + endpoint : endpoint;
}

std::string name_in_endpoint(const std::string& endpoint) {
  const auto [host, port] = split_endpoint(endpoint);
  if (!endpoint.starts_with(kTcpScheme) || port.empty()) return {};
  std::string name(host);
  return is_address(name) ? std::string() : name;
}

std::string endpoint_at(const std::string& endpoint, const std::string& address) {
  return make_address(kTcpScheme, address, port_of(endpoint));
}

}  // namespace segue
