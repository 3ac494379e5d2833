#include "common/certificates/certificate_expiry.h"

#include <openssl/err.h>
#include <openssl/pem.h>

#include <ctime>

namespace segue {

namespace {

std::int64_t unix_ms(const ASN1_TIME* encoded) {
  std::tm time{};
  return ASN1_TIME_to_tm(encoded, &time) == 1 ? std::int64_t{::timegm(&time)} * 1000 : 0;
}

}  // namespace

Validity certificate_validity(std::string_view pem) {
  BIO* const input = BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size()));
  X509* const certificate = PEM_read_bio_X509(input, nullptr, nullptr, nullptr);
  Validity validity;
  if (certificate != nullptr) {
    validity = {unix_ms(X509_get0_notBefore(certificate)),
                unix_ms(X509_get0_notAfter(certificate))};
  }
  X509_free(certificate);
  BIO_free(input);
  ERR_clear_error();  // otherwise this thread's next TLS call would report the error as its own
  return validity;
}

}  // namespace segue
