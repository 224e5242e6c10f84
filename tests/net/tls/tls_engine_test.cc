// Tests cluster keys, and TLS connections between two engines in memory.

#include "net/tls/tls_engine.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <openssl/bio.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <ctime>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/tls/cluster_keys.h"
#include "net/tls/tls_server.h"
#include "net/tls/tls_session.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "tests/net/tls_fixture.h"

namespace lignum::net::tls_engine_test {
namespace {

using ::testing::HasSubstr;

std::shared_ptr<X509> parse_certificate(const std::string& text) {
  const std::shared_ptr<BIO> in(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())),
                                BIO_free);
  return {PEM_read_bio_X509(in.get(), nullptr, nullptr, nullptr), X509_free};
}

// Connection strings contain this key, so a change in the derivation would lock out all users.
TEST(ClusterKeys, DerivationIsStable) {
  EXPECT_EQ(keys_of('a')->public_key(), "PsezhI8vuphVP7_OwiuVVuSSk80rCeMECvQMrDdUBzM");
  EXPECT_EQ(keys_of('b')->public_key().size(), 43U);
  EXPECT_NE(keys_of('a')->public_key(), keys_of('b')->public_key());
  EXPECT_EQ(public_key_of(keys_of('a')->node_certificate()), keys_of('a')->public_key());
}

TEST(ClusterKeys, RequireValidToken) {
  EXPECT_TRUE(ClusterKeys::derive(std::string(64, 'a') + "\n"));
  for (const std::string& wrong : {std::string(), std::string(63, 'a'), std::string(64, 'A')}) {
    const auto keys = ClusterKeys::derive(wrong);
    ASSERT_FALSE(keys);
    EXPECT_EQ(keys.error().code(), Errc::kInvalidArgument);
  }
}

// Verifies the certificate as curl and browsers do.
TEST(ClusterKeys, SignCertificatesThatThirdPartyClientsAccept) {
  const TimeMs now = TimeMs{std::time(nullptr)} * 1000;
  const auto signed_one =
      keys_of('a')->sign_certificate({"node-1.example", "10.0.0.7", "::1"}, now);
  ASSERT_TRUE(signed_one) << signed_one.error().describe();
  const auto certificate = parse_certificate(signed_one->chain);
  // Another node of the cluster computes an equivalent authority.
  const auto authority = parse_certificate(keys_of('a')->authority());
  const auto other_authority = parse_certificate(keys_of('b')->authority());
  ASSERT_TRUE(certificate && authority && other_authority);
  const auto accepted_by = [&](X509* root, const char* host, const char* address) {
    const std::shared_ptr<X509_STORE> store(X509_STORE_new(), X509_STORE_free);
    X509_STORE_add_cert(store.get(), root);
    const std::shared_ptr<X509_STORE_CTX> check(X509_STORE_CTX_new(), X509_STORE_CTX_free);
    X509_STORE_CTX_init(check.get(), store.get(), certificate.get(), nullptr);
    X509_VERIFY_PARAM* const rules = X509_STORE_CTX_get0_param(check.get());
    X509_VERIFY_PARAM_set_flags(rules, X509_V_FLAG_X509_STRICT);
    X509_VERIFY_PARAM_set_purpose(rules, X509_PURPOSE_SSL_SERVER);
    if (host != nullptr) X509_VERIFY_PARAM_set1_host(rules, host, 0);
    if (address != nullptr) X509_VERIFY_PARAM_set1_ip_asc(rules, address);
    return X509_verify_cert(check.get()) == 1;
  };
  EXPECT_TRUE(accepted_by(authority.get(), "node-1.example", nullptr));
  EXPECT_TRUE(accepted_by(authority.get(), nullptr, "10.0.0.7"));
  EXPECT_TRUE(accepted_by(authority.get(), nullptr, "::1"));
  EXPECT_FALSE(accepted_by(authority.get(), "node-2.example", nullptr));
  EXPECT_FALSE(accepted_by(other_authority.get(), "node-1.example", nullptr));
  EXPECT_NE(X509_get0_authority_key_id(certificate.get()), nullptr);
  int days = 0;
  int seconds = 0;
  ASN1_TIME_diff(&days, &seconds, X509_get0_notBefore(certificate.get()),
                 X509_get0_notAfter(certificate.get()));
  EXPECT_EQ(days, ClusterKeys::kValidDays);

  EXPECT_FALSE(keys_of('a')->sign_certificate({"a,DNS:b"}, now));
  EXPECT_FALSE(keys_of('a')->sign_certificate({}, now));
}

TEST(TlsEngine, TransfersBytesInAnyChunkSize) {
  for (const std::size_t cut : {1U, 2U, 5U, 1000U, 100000U}) {
    EnginePair pair(keys_of('a'), TlsClient(PeerKeys{keys_of('a')->public_key()}), cut);
    ASSERT_TRUE(pair.handshake()) << cut;
    EXPECT_FALSE(pair.server->peer_has_key());
    EXPECT_TRUE(pair.client->peer_has_key());
    const std::vector<std::byte> question = pattern(40'000);
    EXPECT_EQ(pair.carry(*pair.client, *pair.server, question), question) << cut;
    EXPECT_EQ(pair.carry(*pair.server, *pair.client, question), question) << cut;
  }
}

TEST(TlsEngine, AuthenticatesClientWithToken) {
  EnginePair pair(keys_of('a'), TlsClient(*keys_of('a')));
  ASSERT_TRUE(pair.handshake());
  EXPECT_TRUE(pair.server->peer_has_key());
}

// The server also verifies the key, not just the presence of a certificate.
TEST(TlsEngine, RefusesAClientWithTheTokenOfAnotherCluster) {
  const std::shared_ptr<SSL_CTX> context = make_node_context();
  const auto other = keys_of('b');
  ASSERT_EQ(SSL_CTX_use_certificate(context.get(), &other->node_certificate()), 1);
  ASSERT_EQ(SSL_CTX_use_PrivateKey(context.get(), &other->node_key()), 1);
  EnginePair pair(TlsServer(keys_of('a')).accept(),
                  std::make_unique<TlsEngine>(context, TlsEngine::Role::kClient,
                                              PeerKeys{keys_of('a')->public_key()}));
  EXPECT_FALSE(pair.handshake());
  EXPECT_TRUE(pair.server->error());
  EXPECT_FALSE(pair.server->peer_has_key());
}

// Neither a man in the middle with its own key nor a node of another cluster learns anything.
TEST(TlsEngine, SendsNothingToANodeWithAnotherKey) {
  for (const bool has_token : {false, true}) {
    const TlsClient client =
        has_token ? TlsClient(*keys_of('a')) : TlsClient(PeerKeys{keys_of('a')->public_key()});
    EnginePair pair(keys_of('b'), client);
    EXPECT_FALSE(pair.handshake());
    ASSERT_TRUE(pair.client->error());
    EXPECT_EQ(pair.client->error()->code(), Errc::kPermissionDenied);
    EXPECT_THAT(pair.client->error()->message(), HasSubstr("Nothing was sent"));
    // After its ClientHello, the client sends only an alert. A certificate would take 300 bytes.
    EXPECT_LT(pair.sent_later, 50U);
    const std::array<Bytes, 1> secret = {std::as_bytes(std::span(std::string_view("secret")))};
    EXPECT_EQ(pair.client->write(secret), 0U);
  }
}

TEST(TlsEngine, AcceptsOneOfSeveralKeys) {
  const PeerKeys either = {keys_of('a')->public_key(), keys_of('b')->public_key()};
  EXPECT_TRUE(EnginePair(keys_of('a'), TlsClient(either)).handshake());
  EXPECT_TRUE(EnginePair(keys_of('b'), TlsClient(either)).handshake());
  EXPECT_FALSE(EnginePair(keys_of('c'), TlsClient(either)).handshake());
}

// An attacker who steals such a certificate must not be able to impersonate a node.
TEST(TlsEngine, RefusesCertificateIssuedForThirdPartyClients) {
  const auto signed_one = keys_of('a')->sign_certificate({"lignum"}, 1'800'000'000'000);
  ASSERT_TRUE(signed_one);
  // No restriction on signature algorithms, so that the key itself is checked.
  const std::shared_ptr<SSL_CTX> thief = make_tls_context();
  const auto certificate = parse_certificate(signed_one->chain);
  const std::shared_ptr<BIO> in(BIO_new_mem_buf(signed_one->key.data(), -1), BIO_free);
  const std::shared_ptr<EVP_PKEY> key(PEM_read_bio_PrivateKey(in.get(), nullptr, nullptr, nullptr),
                                      EVP_PKEY_free);
  ASSERT_EQ(SSL_CTX_use_certificate(thief.get(), certificate.get()), 1);
  ASSERT_EQ(SSL_CTX_use_PrivateKey(thief.get(), key.get()), 1);
  for (const auto& context : {make_node_context(), make_tls_context()}) {
    EnginePair pair(std::make_unique<TlsEngine>(thief, TlsEngine::Role::kServer, PeerKeys{}),
                    std::make_unique<TlsEngine>(context, TlsEngine::Role::kClient,
                                                PeerKeys{keys_of('a')->public_key()}));
    EXPECT_FALSE(pair.handshake());
    EXPECT_TRUE(pair.client->error());
  }
}

TEST(TlsEngine, DetectsCleanHalfClose) {
  EnginePair pair(keys_of('a'), TlsClient(*keys_of('a')));
  ASSERT_TRUE(pair.handshake());
  const std::vector<std::byte> last = pattern(100);
  const std::array<Bytes, 1> buffers = {Bytes(last)};
  EXPECT_EQ(pair.client->write(buffers), last.size());
  pair.client->close();
  pair.move(*pair.client, *pair.server);
  std::vector<std::byte> got(200);
  EXPECT_EQ(pair.server->read(got), last.size());
  EXPECT_TRUE(pair.server->ended());
  // The other direction is still open.
  EXPECT_EQ(pair.carry(*pair.server, *pair.client, last), last);
  EXPECT_FALSE(pair.client->ended());
}

TEST(TlsEngine, ReportsPlaintextServerAsUnsupported) {
  const auto client = TlsClient(PeerKeys{"key"}).dial();
  EXPECT_FALSE(client->handshake());
  const std::string reply = "LGNM and more";
  std::ranges::copy(std::as_bytes(std::span(reply)), client->prepare().begin());
  client->commit(reply.size());
  EXPECT_FALSE(client->handshake());
  ASSERT_TRUE(client->error());
  EXPECT_EQ(client->error()->code(), Errc::kUnsupported);
}

// A peer that does not read must not exhaust memory.
TEST(TlsEngine, BoundsUnsentOutput) {
  EnginePair pair(keys_of('a'), TlsClient(*keys_of('a')));
  ASSERT_TRUE(pair.handshake());
  const std::vector<std::byte> much = pattern(1 << 20);
  const std::array<Bytes, 1> buffers = {Bytes(much)};
  const std::size_t taken = pair.server->write(buffers);
  EXPECT_LT(taken, TlsEngine::kOutputMax + TlsEngine::kRecordBytes);
  EXPECT_EQ(pair.server->write(buffers), 0U);
  // The same holds for a peer that reads slowly.
  for (int i = 0; i < 1000; ++i) {
    pair.server->sent(10'000);
    static_cast<void>(pair.server->write(buffers));
    ASSERT_LT(pair.server->output().size(), 2 * TlsEngine::kOutputMax);
  }
}

}  // namespace
}  // namespace lignum::net::tls_engine_test
