#include "common/crypto/digest.h"

#include <sodium.h>

#include "common/base/check.h"

namespace segue {

std::string digest(std::string_view data, std::size_t size) {
  std::string hash(crypto_generichash_BYTES, '\0');
  SEGUE_CHECK(sodium_init() >= 0 && size <= hash.size());
  crypto_generichash(reinterpret_cast<unsigned char*>(hash.data()), hash.size(),
                     reinterpret_cast<const unsigned char*>(data.data()), data.size(), nullptr, 0);
  hash.resize(size);
  return hash;
}

}  // namespace segue
