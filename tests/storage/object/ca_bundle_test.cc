// Tests the search for the host's CA bundle.

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "storage/object/ca_bundle.h"
#include "tests/support/temporary_directory.h"

namespace lignum::storage::ca_bundle_test {
namespace {

TEST(CaBundle, IsEmptyIfNoFileExists) {
  const TemporaryDirectory root;
  std::filesystem::create_directories(root.path() + "/etc/ssl");
  std::filesystem::create_symlink("missing", root.path() + "/etc/ssl/cert.pem");
  EXPECT_EQ(find_ca_bundle(root.path()), "");
}

TEST(CaBundle, FindsTheBundleOfEachDistribution) {
  const TemporaryDirectory root;
  // In ascending order of preference.
  for (const char* const bundle :
       {"/etc/ssl/cert.pem", "/etc/ssl/ca-bundle.pem", "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/certs/ca-certificates.crt"}) {
    const std::filesystem::path path = root.path() + bundle;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << "certificates";
    EXPECT_EQ(find_ca_bundle(root.path()), path.string());
  }
}

}  // namespace
}  // namespace lignum::storage::ca_bundle_test
