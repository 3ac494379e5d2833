#include "cli/setup/certificates.h"

#include <fmt/format.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <memory>

#include "common/base/check.h"
#include "common/config/config_values.h"
#include "common/text/ip_address.h"

namespace segue::cli {

namespace {

template <typename T>
using OpenSslPointer = std::unique_ptr<T, void (*)(T*)>;

OpenSslPointer<BIO> pem_input(const std::string& text) {
  return {BIO_new_mem_buf(text.data(), static_cast<int>(text.size())), BIO_vfree};
}

/// Returns the text that `write` writes to a BIO.
template <typename Write>
std::string pem_output(const Write& write) {
  const OpenSslPointer<BIO> output(BIO_new(BIO_s_mem()), BIO_vfree);
  SEGUE_CHECK(write(output.get()) == 1);
  char* data = nullptr;
  const long size = BIO_get_mem_data(output.get(), &data);
  return {data, static_cast<std::size_t>(size)};
}

/// Creates a key and a certificate whose `extensions` are in the syntax of x509v3_config(5). The
/// certificate is self-signed if `issuer` is null. OpenSSL fails here only if it is out of memory.
Credentials create_credentials(const std::string& organization, std::chrono::days validity,
                               const std::vector<std::pair<int, std::string>>& extensions,
                               X509* issuer, EVP_PKEY* issuer_key) {
  const OpenSslPointer<EVP_PKEY> key(EVP_EC_gen("P-256"), EVP_PKEY_free);
  const OpenSslPointer<X509> owner(X509_new(), X509_free);
  const OpenSslPointer<BIGNUM> serial(BN_new(), BN_free);
  SEGUE_CHECK(key && owner && serial && BN_rand(serial.get(), 127, 0, 0) == 1);
  X509* const certificate = owner.get();
  if (issuer == nullptr) issuer = certificate;
  X509_set_version(certificate, X509_VERSION_3);
  BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(certificate));
  // Starting a day ago keeps the certificate valid on a machine whose clock is behind.
  X509_time_adj_ex(X509_getm_notBefore(certificate), -1, 0, nullptr);
  X509_time_adj_ex(X509_getm_notAfter(certificate), static_cast<int>(validity.count()), 0, nullptr);
  // There is no common name, because etcd's HTTP gateway refuses one once etcd has users.
  X509_NAME_add_entry_by_txt(X509_get_subject_name(certificate), "O", MBSTRING_UTF8,
                             reinterpret_cast<const unsigned char*>(organization.c_str()), -1, -1,
                             0);
  X509_set_issuer_name(certificate, X509_get_subject_name(issuer));
  X509_set_pubkey(certificate, key.get());
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer, certificate, nullptr, nullptr, 0);
  for (const auto& [id, value] : extensions) {
    const OpenSslPointer<X509_EXTENSION> extension(
        X509V3_EXT_conf_nid(nullptr, &context, id, value.c_str()), X509_EXTENSION_free);
    SEGUE_CHECK(extension && X509_add_ext(certificate, extension.get(), -1) == 1);
  }
  SEGUE_CHECK(X509_sign(certificate, issuer_key ? issuer_key : key.get(), EVP_sha256()) > 0);
  return {pem_output([&](BIO* out) { return PEM_write_bio_X509(out, certificate); }),
          pem_output([&](BIO* out) {
            return PEM_write_bio_PrivateKey(out, key.get(), nullptr, nullptr, 0, nullptr, nullptr);
          })};
}

}  // namespace

Credentials create_authority(std::string_view cluster) {
  return create_credentials(fmt::format("Segue cluster {:.40}", cluster), std::chrono::days(36'500),
                            {{NID_basic_constraints, "critical,CA:TRUE,pathlen:0"},
                             {NID_key_usage, "critical,keyCertSign,cRLSign"},
                             {NID_subject_key_identifier, "hash"}},
                            nullptr, nullptr);
}

Result<Credentials> issue_certificate(const std::vector<std::string>& hosts,
                                      std::chrono::days validity, const Credentials* authority) {
  std::string names;
  for (const std::string& host : hosts) {
    const bool is_address = IpAddress::parse(host).has_value();
    if (!is_address && (host.empty() || !is_alphanumeric(host, "*.-_")))
      return unexpected_value("a host name or an IP address, without a port", host);
    names += fmt::format("{}:{},", is_address ? "IP" : "DNS", host);
  }
  std::vector<std::pair<int, std::string>> extensions = {
      {NID_subject_alt_name, names + "IP:127.0.0.1"}, {NID_ext_key_usage, "serverAuth,clientAuth"}};
  if (authority == nullptr)
    return create_credentials("Segue etcd", validity, extensions, nullptr, nullptr);
  const OpenSslPointer<X509> issuer(
      PEM_read_bio_X509(pem_input(authority->certificate).get(), nullptr, nullptr, nullptr),
      X509_free);
  const OpenSslPointer<EVP_PKEY> key(
      PEM_read_bio_PrivateKey(pem_input(authority->key).get(), nullptr, nullptr, nullptr),
      EVP_PKEY_free);
  if (!issuer || !key || X509_check_private_key(issuer.get(), key.get()) != 1) {
    return Status(Code::kInvalidConfig,
                  "the certificate authority's key does not belong to its certificate; restore "
                  "both files from your backup");
  }
  extensions.emplace_back(NID_basic_constraints, "critical,CA:FALSE");
  extensions.emplace_back(NID_authority_key_identifier, "keyid,issuer");
  return create_credentials("Segue machine", validity, extensions, issuer.get(), key.get());
}

}  // namespace segue::cli
