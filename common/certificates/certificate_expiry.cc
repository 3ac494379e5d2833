#include "common/certificates/certificate_expiry.h"

#include <openssl/err.h>
#include <openssl/pem.h>

#include <ctime>

namespace segue {

std::int64_t certificate_expiry_ms(std::string_view pem) {
  BIO* const input = BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size()));
  X509* const certificate = PEM_read_bio_X509(input, nullptr, nullptr, nullptr);
  std::tm time{};
  const bool found =
      certificate != nullptr && ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &time) == 1;
  X509_free(certificate);
  BIO_free(input);
  ERR_clear_error();  // otherwise this thread's next TLS call would report the error as its own
  return found ? std::int64_t{::timegm(&time)} * 1000 : 0;
}

}  // namespace segue
