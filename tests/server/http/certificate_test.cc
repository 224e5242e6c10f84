// Tests loading, reloading and expiry of the TLS certificate for third-party clients.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "net/tls/cluster_keys.h"
#include "net/tls/tls_server.h"
#include "raft/base/types.h"
#include "server/process/credentials.h"
#include "server/settings/options.h"
#include "tests/support/temporary_directory.h"

namespace lignum::server::certificate_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr TimeMs kNow = 1'796'119'200'000;

class CertificateManagerTest : public ::testing::Test {
 protected:
  void write(const std::string& name, const std::string& text) const {
    std::ofstream(directory.path() + "/" + name) << text;
  }

  TemporaryDirectory directory;
  const std::shared_ptr<const net::ClusterKeys> keys =
      net::ClusterKeys::derive(std::string(64, 'a')).value();
  net::TlsServer server{keys};
  std::vector<std::string> reports;
};

TEST_F(CertificateManagerTest, ReloadKeepsOldCertificateWhileNewFilesAreInvalid) {
  const auto old = keys->sign_certificate({"127.0.0.1"}, kNow).value();
  const auto fresh = keys->sign_certificate({"127.0.0.1"}, kNow).value();
  write("chain", old.chain);
  write("key", old.key);
  Options options;
  options.tls_cert_file = directory.path() + "/chain";
  options.tls_key_file = directory.path() + "/key";
  CertificateManager manager(options, server,
                             [this](const std::string& text) { reports.push_back(text); });
  ASSERT_TRUE(manager.start(nullptr, kNow));
  write("chain", fresh.chain);
  // The first mismatch is not reported, because the key may be written shortly afterwards.
  manager.on_tick(nullptr, kNow);
  EXPECT_THAT(reports, IsEmpty());
  manager.on_tick(nullptr, kNow);
  manager.on_tick(nullptr, kNow);
  EXPECT_THAT(reports, ElementsAre(HasSubstr("the private key does not match the certificate")));
  EXPECT_THAT(manager.status().value().error(), HasSubstr("the private key does not match"));
  write("key", fresh.key);
  manager.on_tick(nullptr, kNow);
  manager.on_tick(nullptr, kNow);
  EXPECT_EQ(reports.size(), 1U);
  EXPECT_EQ(manager.status().value().error(), "");
  CertificateManager other(options, server, {});
  write("key", "nothing");
  EXPECT_FALSE(other.start(nullptr, kNow));
}

TEST_F(CertificateManagerTest, WarnsFourteenDaysBeforeExpiryAndThenDaily) {
  constexpr TimeMs kDayMs = TimeMs{24} * 3600 * 1000;
  constexpr TimeMs kEnd = kNow + (net::ClusterKeys::kValidDays - 1) * kDayMs;
  const auto certificate = keys->sign_certificate({"127.0.0.1"}, kNow).value();
  write("chain", certificate.chain);
  write("key", certificate.key);
  Options options;
  options.tls_cert_file = directory.path() + "/chain";
  options.tls_key_file = directory.path() + "/key";
  CertificateManager manager(options, server,
                             [this](const std::string& text) { reports.push_back(text); });
  ASSERT_TRUE(manager.start(nullptr, kEnd - 14 * kDayMs - 1));
  EXPECT_THAT(reports, IsEmpty());
  for (const TimeMs now : {kEnd - 14 * kDayMs, kEnd - 13 * kDayMs - 1, kEnd - 13 * kDayMs}) {
    manager.on_tick(nullptr, now);
    EXPECT_EQ(manager.status().value().remaining_ms(), kEnd - now);
    EXPECT_TRUE(manager.status().value().valid());
  }
  EXPECT_THAT(reports, ElementsAre(HasSubstr("expires at"), HasSubstr("expires at")));
  manager.on_tick(nullptr, kEnd + 1);
  EXPECT_THAT(reports.back(), HasSubstr("expired at"));
  EXPECT_FALSE(manager.status().value().valid());
}

TEST_F(CertificateManagerTest, WarnsOnceIfTheAdvertisedHostIsMissing) {
  const auto certificate = keys->sign_certificate({"*.logs.example"}, kNow).value();
  write("chain", certificate.chain);
  write("key", certificate.key);
  Options options;
  options.tls_cert_file = directory.path() + "/chain";
  options.tls_key_file = directory.path() + "/key";
  for (const char* address : {"node1.logs.example:7400", "0.0.0.0:7400", "10.0.0.1:7400"}) {
    options.listen = address;
    CertificateManager manager(options, server,
                               [this](const std::string& text) { reports.push_back(text); });
    ASSERT_TRUE(manager.start(keys.get(), kNow));
    manager.on_tick(keys.get(), kNow);
  }
  EXPECT_THAT(reports, ElementsAre(HasSubstr("not valid for the advertised host 10.0.0.1")));
}

TEST_F(CertificateManagerTest, EmptyFileDoesNotReplaceThePublicCertificate) {
  const auto certificate = keys->sign_certificate({"logs.example"}, kNow - 5000).value();
  write("chain", certificate.chain);
  write("key", certificate.key);
  Options options;
  options.tls_public_cert_file = directory.path() + "/chain";
  options.tls_public_key_file = directory.path() + "/key";
  CertificateManager manager(options, server,
                             [this](const std::string& text) { reports.push_back(text); });
  ASSERT_TRUE(manager.start(keys.get(), kNow));
  write("chain", "");
  manager.on_tick(keys.get(), kNow);
  manager.on_tick(keys.get(), kNow);
  EXPECT_THAT(reports, ElementsAre(HasSubstr("is empty; keeping the current certificate")));
  EXPECT_EQ(manager.status().value().remaining_ms(),
            net::validity_of(certificate.chain).not_after - kNow);
}

TEST_F(CertificateManagerTest, ClusterSignedCertificateSurvivesClockJumps) {
  constexpr TimeMs kYearMs = TimeMs{365} * 24 * 3600 * 1000;
  CertificateManager manager(Options(), server,
                             [this](const std::string& text) { reports.push_back(text); });
  ASSERT_TRUE(manager.start(keys.get(), kNow));
  for (const TimeMs now : {kNow + 5 * kYearMs, kNow - kYearMs}) {
    manager.on_tick(keys.get(), now);
    EXPECT_TRUE(manager.status().value().valid());
    EXPECT_GT(manager.status().value().remaining_ms(), kYearMs);
  }
  EXPECT_THAT(reports, IsEmpty());
}

TEST_F(CertificateManagerTest, RejectsInvalidHostName) {
  Options options;
  options.tls_names = "logs.example,two words";
  CertificateManager manager(options, server, {});
  const auto started = manager.start(keys.get(), kNow);
  ASSERT_FALSE(started);
  EXPECT_THAT(started.error().message(), HasSubstr("'two words'"));
}

}  // namespace
}  // namespace lignum::server::certificate_test
