#include "storage/object/ca_bundle.h"

#include <filesystem>
#include <string>
#include <system_error>

namespace lignum::storage {

std::string find_ca_bundle(const std::filesystem::path& root) {
  for (const char* const bundle : {
           "etc/ssl/certs/ca-certificates.crt",                 // Debian, Ubuntu, Arch
           "etc/pki/tls/certs/ca-bundle.crt",                   // RHEL
           "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  // Fedora
           "etc/ssl/ca-bundle.pem",                             // SUSE
           "etc/ssl/cert.pem",                                  // Alpine
       }) {
    std::error_code error;
    if (std::filesystem::is_regular_file(root / bundle, error)) return root / bundle;
  }
  return {};
}

}  // namespace lignum::storage
