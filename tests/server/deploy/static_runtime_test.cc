// Tests server/deploy/static_runtime.cc, which is linked into this program.
// tests/deploy/dist_test.sh checks the static programs themselves.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <netdb.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <stdlib.h>

#include <array>
#include <fstream>
#include <string>
#include <vector>

#include "tests/support/temporary_directory.h"

namespace lignum {
namespace {

using testing::ElementsAre;
using testing::UnorderedElementsAre;

std::vector<std::string> resolve(const char* host, int flags) {
  addrinfo hints{};
  hints.ai_flags = flags;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(host, "7400", &hints, &found) != 0) return {};
  std::vector<std::string> addresses;
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    std::array<char, NI_MAXHOST> text{};
    ::getnameinfo(each->ai_addr, each->ai_addrlen, text.data(), NI_MAXHOST, nullptr, 0,
                  NI_NUMERICHOST);
    addresses.emplace_back(text.data());
  }
  ::freeaddrinfo(found);
  return addresses;
}

// With AI_NUMERICHOST, glibc consults neither /etc/hosts nor DNS.
TEST(StaticRuntime, ResolvesLocalhostWithoutLookup) {
  EXPECT_THAT(resolve("localhost", AI_NUMERICHOST), UnorderedElementsAre("127.0.0.1", "::1"));
  EXPECT_THAT(resolve("LocalHost", AI_NUMERICHOST | AI_PASSIVE), ElementsAre("127.0.0.1"));
}

TEST(StaticRuntime, LeavesOtherHostsToTheResolver) {
  EXPECT_THAT(resolve("192.0.2.1", AI_NUMERICHOST), ElementsAre("192.0.2.1"));
  EXPECT_THAT(resolve("localhost.example.com", AI_NUMERICHOST), ElementsAre());
}

TEST(StaticRuntime, IgnoresOpensslConfiguration) {
  const TemporaryDirectory directory;
  const std::string file = directory.path() + "/openssl.cnf";
  std::ofstream(file) << "openssl_conf = init\n[init]\nalg_section = algorithms\n"
                         "[algorithms]\ndefault_properties = fips=yes\n";
  ::setenv("OPENSSL_CONF", file.c_str(), 1);
  // As libcurl does.
  ASSERT_EQ(::OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, nullptr), 1);
  EXPECT_EQ(::EVP_default_properties_is_fips_enabled(nullptr), 0);
}

}  // namespace
}  // namespace lignum
