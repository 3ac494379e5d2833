#include "common/zmq/curve_keys.h"

#include <zmq.h>

#include <algorithm>
#include <cstdint>

#include "common/base/check.h"

namespace segue {
namespace {

constexpr std::size_t kCurveKeyBytes = 32;
constexpr std::size_t kCurveKeyCharacters = 40;

}  // namespace

std::string generate_secret_key() {
  char public_key[kCurveKeyCharacters + 1];
  char secret_key[kCurveKeyCharacters + 1];
  SEGUE_CHECK(zmq_curve_keypair(public_key, secret_key) == 0);
  return secret_key;
}

bool is_curve_key(std::string_view text) {
  std::uint8_t key[kCurveKeyBytes];
  return text.size() == kCurveKeyCharacters &&
         std::all_of(text.begin(), text.end(), [](char c) { return c > ' ' && c <= '~'; }) &&
         zmq_z85_decode(key, std::string(text).c_str()) != nullptr;
}

std::string public_key_of(const std::string& secret_key) {
  SEGUE_CHECK(is_curve_key(secret_key));
  char public_key[kCurveKeyCharacters + 1];
  SEGUE_CHECK(zmq_curve_public(public_key, secret_key.c_str()) == 0);
  return public_key;
}

}  // namespace segue
