#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "common/base/status.h"

namespace segue {

// What is kept of passwords. The door to libsodium; any thread.
//
// A hash is the base64 of a salt and of the SHA-256 of the salt and the password. With a salt of 4
// bytes it is what RabbitMQ keeps (rabbit_password_hashing_sha256), so that its users can be taken
// over: https://www.rabbitmq.com/docs/passwords

inline constexpr std::size_t kMostPasswordBytes = 1024;
/// 1 to 1,024 bytes of UTF-8: with others nobody could log in. PRECONDITION_FAILED says what is
/// wrong: "is empty".
Status check_password(std::string_view password);
/// A new one each time.
std::string hash_password(std::string_view password);
/// False for a hash that is none. Takes as long whatever is wrong with the password.
bool is_password(std::string_view password, std::string_view hash);
/// PRECONDITION_FAILED when it cannot be one.
Status check_password_hash(std::string_view hash);
/// A random password of letters and digits that nobody guesses.
std::string new_password();

}  // namespace segue
