#include "net/tls/cluster_keys.h"

#include <fmt/format.h>
#include <openssl/asn1.h>
#include <openssl/bio.h>
#include <openssl/bn.h>
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/obj_mac.h>
#include <openssl/param_build.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <ctime>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/text/encoding.h"

namespace lignum::net {

namespace {

// The labels must never change, because the keys of existing clusters are derived from them.
constexpr std::string_view kNodeLabel = "lignum node key 1";
constexpr std::string_view kSignerLabel = "lignum certificate signer 1";
constexpr std::string_view kBackupLabel = "lignum backup signature 1\n";
constexpr std::size_t kTokenDigits = 64;
constexpr std::size_t kEd25519Bytes = 32;
constexpr int kNameBytesMax = 253;
constexpr std::int64_t kDaySeconds = 86'400;

using Digest = std::array<std::uint8_t, 64>;

Digest derive_bytes(std::string_view token, std::string_view label) {
  Digest bytes{};
  std::size_t length = 0;
  CHECK(EVP_Q_mac(nullptr, "HMAC", nullptr, "SHA512", nullptr, token.data(), token.size(),
                  reinterpret_cast<const std::uint8_t*>(label.data()), label.size(), bytes.data(),
                  bytes.size(), &length) != nullptr);
  CHECK(length == bytes.size());
  return bytes;
}

std::shared_ptr<EVP_PKEY> node_key_from(const Digest& bytes) {
  std::shared_ptr<EVP_PKEY> key(
      EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, bytes.data(), kEd25519Bytes),
      EVP_PKEY_free);
  CHECK(key != nullptr);
  return key;
}

// The private key is the number in `bytes`, reduced to 1 ... order - 1.
std::shared_ptr<EVP_PKEY> signer_from(const Digest& bytes) {
  const std::shared_ptr<BN_CTX> context(BN_CTX_secure_new(), BN_CTX_free);
  const std::shared_ptr<EC_GROUP> group(EC_GROUP_new_by_curve_name(NID_X9_62_prime256v1),
                                        EC_GROUP_free);
  const std::shared_ptr<BIGNUM> most(BN_dup(EC_GROUP_get0_order(group.get())), BN_free);
  const std::shared_ptr<BIGNUM> wide(
      BN_bin2bn(bytes.data(), static_cast<int>(bytes.size()), nullptr), BN_clear_free);
  const std::shared_ptr<BIGNUM> secret(BN_secure_new(), BN_clear_free);
  CHECK(BN_sub_word(most.get(), 1) == 1);
  CHECK(BN_mod(secret.get(), wide.get(), most.get(), context.get()) == 1);
  CHECK(BN_add_word(secret.get(), 1) == 1);

  const std::shared_ptr<EC_POINT> point(EC_POINT_new(group.get()), EC_POINT_free);
  CHECK(EC_POINT_mul(group.get(), point.get(), secret.get(), nullptr, nullptr, context.get()) == 1);
  std::array<std::uint8_t, 65> encoded{};
  CHECK(EC_POINT_point2oct(group.get(), point.get(), POINT_CONVERSION_UNCOMPRESSED, encoded.data(),
                           encoded.size(), context.get()) == encoded.size());

  const std::shared_ptr<OSSL_PARAM_BLD> builder(OSSL_PARAM_BLD_new(), OSSL_PARAM_BLD_free);
  CHECK(OSSL_PARAM_BLD_push_utf8_string(builder.get(), OSSL_PKEY_PARAM_GROUP_NAME,
                                        SN_X9_62_prime256v1, 0) == 1);
  CHECK(OSSL_PARAM_BLD_push_octet_string(builder.get(), OSSL_PKEY_PARAM_PUB_KEY, encoded.data(),
                                         encoded.size()) == 1);
  CHECK(OSSL_PARAM_BLD_push_BN(builder.get(), OSSL_PKEY_PARAM_PRIV_KEY, secret.get()) == 1);
  const std::shared_ptr<OSSL_PARAM> parameters(OSSL_PARAM_BLD_to_param(builder.get()),
                                               OSSL_PARAM_free);
  const std::shared_ptr<EVP_PKEY_CTX> maker(EVP_PKEY_CTX_new_from_name(nullptr, "EC", nullptr),
                                            EVP_PKEY_CTX_free);
  EVP_PKEY* key = nullptr;
  CHECK(EVP_PKEY_fromdata_init(maker.get()) == 1);
  CHECK(EVP_PKEY_fromdata(maker.get(), &key, EVP_PKEY_KEYPAIR, parameters.get()) == 1);
  return {key, EVP_PKEY_free};
}

// Returns null unless `text` is exactly an Ed25519 public key in base64url.
std::shared_ptr<EVP_PKEY> parse_public_key(std::string_view text) {
  const auto bytes = decode_base64url(text);
  if (!bytes || bytes->size() != kEd25519Bytes) return nullptr;
  return {EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, nullptr,
                                      reinterpret_cast<const std::uint8_t*>(bytes->data()),
                                      kEd25519Bytes),
          EVP_PKEY_free};
}

template <class Write>
std::string to_pem(Write write) {
  const std::shared_ptr<BIO> out(BIO_new(BIO_s_mem()), BIO_free);
  CHECK(write(out.get()) == 1);
  const char* text = nullptr;
  const auto length = BIO_get_mem_data(out.get(), &text);
  return {text, static_cast<std::size_t>(length)};
}

std::string certificate_text(const X509& certificate) {
  return to_pem([&](BIO* out) { return PEM_write_bio_X509(out, &certificate); });
}

// A certificate without dates, issuer and signature.
std::shared_ptr<X509> begin_certificate(EVP_PKEY& key, const std::string& common_name) {
  std::shared_ptr<X509> certificate(X509_new(), X509_free);
  CHECK(X509_set_version(certificate.get(), X509_VERSION_3) == 1);
  CHECK(X509_set_pubkey(certificate.get(), &key) == 1);
  CHECK(ASN1_INTEGER_set(X509_get_serialNumber(certificate.get()), 1) == 1);
  CHECK(X509_NAME_add_entry_by_txt(X509_get_subject_name(certificate.get()), "CN", MBSTRING_UTF8,
                                   reinterpret_cast<const std::uint8_t*>(common_name.data()),
                                   static_cast<int>(common_name.size()), -1, 0) == 1);
  return certificate;
}

void add_extension(X509& certificate, X509& issuer, int kind, const char* value) {
  X509V3_CTX context{};
  X509V3_set_ctx(&context, &issuer, &certificate, nullptr, nullptr, 0);
  const std::shared_ptr<X509_EXTENSION> extension(
      X509V3_EXT_conf_nid(nullptr, &context, kind, value), X509_EXTENSION_free);
  CHECK(extension != nullptr);
  CHECK(X509_add_ext(&certificate, extension.get(), -1) == 1);
}

// For certificates that only carry a key: their validity must not depend on any clock.
void set_no_expiry(X509& certificate) {
  CHECK(ASN1_TIME_set_string_X509(X509_getm_notBefore(&certificate), "19700101000000Z") == 1);
  CHECK(ASN1_TIME_set_string_X509(X509_getm_notAfter(&certificate), "99991231235959Z") == 1);
}

std::shared_ptr<X509> make_node_certificate(EVP_PKEY& key) {
  std::shared_ptr<X509> certificate = begin_certificate(key, "lignum");
  set_no_expiry(*certificate);
  CHECK(X509_set_issuer_name(certificate.get(), X509_get_subject_name(certificate.get())) == 1);
  add_extension(*certificate, *certificate, NID_subject_alt_name, "DNS:lignum");
  CHECK(X509_sign(certificate.get(), &key, nullptr) > 0);
  return certificate;
}

std::shared_ptr<X509> make_authority(EVP_PKEY& key, std::string_view public_key) {
  // Clients look up the issuer by name, so each cluster needs a distinct name.
  std::shared_ptr<X509> certificate =
      begin_certificate(key, fmt::format("Lignum cluster {}", public_key.substr(0, 12)));
  set_no_expiry(*certificate);
  CHECK(X509_set_issuer_name(certificate.get(), X509_get_subject_name(certificate.get())) == 1);
  add_extension(*certificate, *certificate, NID_basic_constraints, "critical,CA:TRUE,pathlen:0");
  add_extension(*certificate, *certificate, NID_key_usage, "critical,keyCertSign");
  add_extension(*certificate, *certificate, NID_subject_key_identifier, "hash");
  add_extension(*certificate, *certificate, NID_authority_key_identifier, "keyid:always");
  CHECK(X509_sign(certificate.get(), &key, EVP_sha256()) > 0);
  return certificate;
}

// Returns null if it can be neither an address nor a host name.
GENERAL_NAME* general_name(const std::string& name) {
  GENERAL_NAME* const result = GENERAL_NAME_new();
  if (ASN1_OCTET_STRING* const address = a2i_IPADDRESS(name.c_str())) {
    GENERAL_NAME_set0_value(result, GEN_IPADD, address);
    return result;
  }
  const bool host =
      !name.empty() && name.size() <= kNameBytesMax && std::ranges::all_of(name, [](char letter) {
        return (letter >= 'a' && letter <= 'z') || (letter >= 'A' && letter <= 'Z') ||
               (letter >= '0' && letter <= '9') || letter == '-' || letter == '.' ||
               letter == '_' || letter == '*';
      });
  if (!host) {
    GENERAL_NAME_free(result);
    return nullptr;
  }
  ASN1_IA5STRING* const text = ASN1_IA5STRING_new();
  CHECK(ASN1_STRING_set(text, name.data(), static_cast<int>(name.size())) == 1);
  GENERAL_NAME_set0_value(result, GEN_DNS, text);
  return result;
}

Result<void> add_names(X509& certificate, const std::vector<std::string>& names) {
  const std::shared_ptr<GENERAL_NAMES> all(GENERAL_NAMES_new(), GENERAL_NAMES_free);
  for (const std::string& name : names) {
    GENERAL_NAME* const one = general_name(name);
    if (one == nullptr) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{}' is not a valid host name or IP address", name));
    }
    CHECK(sk_GENERAL_NAME_push(all.get(), one) > 0);
  }
  if (names.empty()) return fail(Errc::kInvalidArgument, "a certificate needs a name");
  CHECK(X509_add1_ext_i2d(&certificate, NID_subject_alt_name, all.get(), 0, 0) == 1);
  return {};
}

}  // namespace

Result<std::shared_ptr<const ClusterKeys>> ClusterKeys::derive(std::string_view token) {
  token = strip_right(token);
  const bool digits = is_lowercase_hex(token);
  if (token.size() != kTokenDigits || !digits) {
    return fail(Errc::kInvalidArgument,
                "a cluster token must have 64 lowercase hexadecimal digits; copy the file 'token' "
                "from the data directory of a node");
  }
  std::shared_ptr<ClusterKeys> keys(new ClusterKeys());
  keys->node_key_ = node_key_from(derive_bytes(token, kNodeLabel));
  keys->node_certificate_ = make_node_certificate(*keys->node_key_);
  keys->public_key_ = public_key_of(*keys->node_certificate_);
  keys->signer_ = signer_from(derive_bytes(token, kSignerLabel));
  keys->authority_ = make_authority(*keys->signer_, keys->public_key_);
  keys->authority_text_ = certificate_text(*keys->authority_);
  return keys;
}

std::string ClusterKeys::sign_backup(std::string_view digest) const {
  const std::string message = std::string(kBackupLabel).append(digest);
  const std::shared_ptr<EVP_MD_CTX> context(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  std::string signature(2 * kEd25519Bytes, '\0');
  std::size_t length = signature.size();
  CHECK(EVP_DigestSignInit(context.get(), nullptr, nullptr, nullptr, node_key_.get()) == 1);
  CHECK(EVP_DigestSign(context.get(), reinterpret_cast<std::uint8_t*>(signature.data()), &length,
                       reinterpret_cast<const std::uint8_t*>(message.data()), message.size()) == 1);
  return signature;
}

bool is_public_key(std::string_view text) { return parse_public_key(text) != nullptr; }

bool BackupSignature::is_valid() const {
  const std::shared_ptr<EVP_PKEY> key = parse_public_key(public_key);
  const std::string message = std::string(kBackupLabel).append(digest);
  const std::shared_ptr<EVP_MD_CTX> context(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  return key != nullptr &&
         EVP_DigestVerifyInit(context.get(), nullptr, nullptr, nullptr, key.get()) == 1 &&
         EVP_DigestVerify(context.get(), reinterpret_cast<const std::uint8_t*>(signature.data()),
                          signature.size(), reinterpret_cast<const std::uint8_t*>(message.data()),
                          message.size()) == 1;
}

Result<ClusterKeys::Certificate> ClusterKeys::sign_certificate(
    const std::vector<std::string>& names, TimeMs now) const {
  const std::shared_ptr<EVP_PKEY> key(EVP_EC_gen("P-256"), EVP_PKEY_free);
  CHECK(key != nullptr);
  const std::shared_ptr<X509> certificate = begin_certificate(*key, "Lignum node");
  // Browsers reject two certificates with the same issuer and serial number.
  std::array<std::uint8_t, 16> number{};
  CHECK(RAND_bytes(number.data(), number.size()) == 1);
  const std::shared_ptr<BIGNUM> serial(BN_bin2bn(number.data(), number.size(), nullptr), BN_free);
  CHECK(BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(certificate.get())) != nullptr);
  // Clocks of other machines may be behind.
  const std::time_t start = now / 1000 - kDaySeconds;
  CHECK(ASN1_TIME_set(X509_getm_notBefore(certificate.get()), start) != nullptr);
  CHECK(ASN1_TIME_set(X509_getm_notAfter(certificate.get()), start + kValidDays * kDaySeconds) !=
        nullptr);
  CHECK(X509_set_issuer_name(certificate.get(), X509_get_subject_name(authority_.get())) == 1);
  TRY(add_names(*certificate, names));
  add_extension(*certificate, *authority_, NID_basic_constraints, "critical,CA:FALSE");
  add_extension(*certificate, *authority_, NID_key_usage, "critical,digitalSignature");
  add_extension(*certificate, *authority_, NID_ext_key_usage, "serverAuth");
  add_extension(*certificate, *authority_, NID_subject_key_identifier, "hash");
  // Python 3.13 refuses certificates without it.
  add_extension(*certificate, *authority_, NID_authority_key_identifier, "keyid:always");
  CHECK(X509_sign(certificate.get(), signer_.get(), EVP_sha256()) > 0);
  return Certificate{.chain = certificate_text(*certificate) + authority_text_,
                     .key = to_pem([&](BIO* out) {
                       return PEM_write_bio_PrivateKey(out, key.get(), nullptr, nullptr, 0, nullptr,
                                                       nullptr);
                     })};
}

std::string public_key_of(const X509& certificate) {
  EVP_PKEY* const key = X509_get0_pubkey(&certificate);
  if (key == nullptr || EVP_PKEY_get_id(key) != EVP_PKEY_ED25519) return {};
  std::array<std::uint8_t, kEd25519Bytes> bytes{};
  std::size_t length = bytes.size();
  CHECK(EVP_PKEY_get_raw_public_key(key, bytes.data(), &length) == 1 && length == bytes.size());
  return encode_base64url({reinterpret_cast<const char*>(bytes.data()), bytes.size()});
}

}  // namespace lignum::net
