// Tests the server process, except main(), with real threads, sockets and files, through the client
// library.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <filesystem>
#include <fstream>
#include <future>
#include <iostream>
#include <memory>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/app/app.h"
#include "server/base/waiters.h"
#include "server/process/resource_limits.h"
#include "server/process/supervisor_interface.h"
#include "server/settings/options.h"
#include "server/state/meta/cluster_map.h"
#include "tests/net/raw_client.h"
#include "tests/support/temporary_directory.h"

namespace lignum::server::app_test {
namespace {

using ::testing::HasSubstr;

class AppTest : public ::testing::Test {
 protected:
  AppTest() {
    settings.options.listen = "127.0.0.1:0";
    settings.options.data = directory.path() + "/data";
    settings.options.groups = 2;
    settings.options.reactors = 2;
    settings.options.log_level = "error";
  }

  std::unique_ptr<App> serve() {
    auto app = std::make_unique<App>(settings);
    const auto started = app->start();
    EXPECT_TRUE(started) << started.error().message();
    return app;
  }
  static std::unique_ptr<Client> connect(const App& app) {
    auto client = Client::connect({.endpoints = {"127.0.0.1:" + std::to_string(app.port())}});
    EXPECT_TRUE(client) << client.error().message();
    return std::move(*client);
  }
  static std::vector<std::string> read_all(Client& client, const std::string& stream) {
    std::vector<std::string> values;
    auto tail = client.tail({.streams = {stream}, .start = {.kind = TailStart::Kind::kEarliest}});
    EXPECT_TRUE(tail) << tail.error().message();
    while (true) {
      auto item = (*tail)->next(std::chrono::seconds(10));
      EXPECT_TRUE(item) << item.error().message();
      if (!item || std::holds_alternative<Tail::End>(*item)) return values;
      if (const auto* record = std::get_if<ReadRecord>(&*item)) {
        values.emplace_back(reinterpret_cast<const char*>(record->value.data()),
                            record->value.size());
      }
    }
  }

  static std::string token_of(const Settings& settings) {
    std::string token;
    std::ifstream(settings.options.data + "/token") >> token;
    return token;
  }

  TemporaryDirectory directory;
  Settings settings;
};

TEST_F(AppTest, ServesConcurrentClientsAndSurvivesRestart) {
  constexpr int kClients = 4;
  constexpr int kRecords = 500;
  {
    auto app = serve();
    auto admin = connect(*app);
    ASSERT_TRUE(admin->create_stream("app", {}));
    std::atomic<int> acked{0};
    std::vector<std::thread> threads;
    for (int c = 0; c < kClients; ++c) {
      threads.emplace_back([&, c] {
        auto client = connect(*app);
        for (int i = 0; i < kRecords; ++i) {
          Record record;
          record.value = to_bytes(std::to_string(c) + ":" + std::to_string(i));
          const auto queued =
              client->append("app", std::move(record), [&acked](const Result<AppendAck>& ack) {
                if (ack) ++acked;
              });
          ASSERT_TRUE(queued);
        }
        client->flush();
      });
    }
    for (std::thread& thread : threads) thread.join();
    EXPECT_EQ(acked, kClients * kRecords);
    admin.reset();
    EXPECT_TRUE(app->stop());
  }
  auto app = serve();
  auto client = connect(*app);
  const auto values = read_all(*client, "app");
  EXPECT_EQ(values.size(), std::size_t{kClients} * kRecords);
  EXPECT_EQ(std::set<std::string>(values.begin(), values.end()).size(), values.size());
  const auto stat = client->stat();
  ASSERT_TRUE(stat);
  EXPECT_EQ(stat->groups.size(), 3U);
  for (const auto& group : stat->groups) EXPECT_EQ(group.role, "leader");
}

TEST_F(AppTest, StopsWhileReadersWait) {
  auto app = serve();
  auto client = connect(*app);
  ASSERT_TRUE(client->create_stream("app", {}));
  auto tail = client->tail({.streams = {"app"}, .follow = true});
  ASSERT_TRUE(tail);
  std::thread reader([&tail] {
    while (true) {
      auto item = (*tail)->next(std::chrono::seconds(1));
      if (!item || std::holds_alternative<Tail::End>(*item)) return;
    }
  });
  const auto begun = std::chrono::steady_clock::now();
  EXPECT_TRUE(app->stop());
  EXPECT_LT(std::chrono::steady_clock::now() - begun, std::chrono::seconds(5));
  (*tail)->stop();
  reader.join();
}

TEST_F(AppTest, ClientWaitsForMetadataChange) {
  auto app = serve();
  auto client = connect(*app);
  const auto before = client->wait_for_change(Epoch(0));
  ASSERT_TRUE(before) << before.error().message();
  auto change = std::async(std::launch::async, [&] { return client->wait_for_change(*before); });
  ASSERT_TRUE(client->create_stream("app", {}));
  const auto after = change.get();
  ASSERT_TRUE(after) << after.error().message();
  EXPECT_GT(*after, *before);
}

TEST_F(AppTest, ClosedConnectionsReleaseWatcherSlots) {
  const auto app = serve();
  const auto known = connect(*app)->wait_for_change(Epoch(0));
  ASSERT_TRUE(known);
  wire::Request request;
  // A new cluster still changes its metadata, so wait for an epoch far in the future.
  request.mutable_cluster()->set_above_epoch(known->value() + 1000);
  net::RawClient many(app->port());
  ASSERT_TRUE(many.handshake());
  for (std::size_t i = 0; i <= EpochWaiters::kEpochWaitersMax; ++i) {
    request.set_id(i + 2);
    request.set_deadline_ms(300'000);
    ASSERT_TRUE(many.send(request));
  }
  // The last request exceeds the limit. Its reply shows that all earlier ones are waiting.
  const auto last = many.receive();
  ASSERT_TRUE(last);
  EXPECT_EQ(last->response.id(), request.id());
  EXPECT_TRUE(last->response.has_failure());
  net::RawClient other(app->port());
  ASSERT_TRUE(other.handshake());
  request.set_deadline_ms(210);
  const auto refused = [&] {
    const auto answer = other.call(request);
    return !answer || answer->response.has_failure();
  };
  EXPECT_TRUE(refused());
  many.close();
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(20);
  while (refused()) ASSERT_LT(std::chrono::steady_clock::now(), end);
}

TEST_F(AppTest, NewClusterCreatesOwnerOnlyTokenFile) {
  auto app = serve();
  EXPECT_TRUE(is_cluster_token(token_of(settings)));
  using std::filesystem::perms;
  EXPECT_EQ(std::filesystem::status(settings.options.data + "/token").permissions(),
            perms::owner_read | perms::owner_write);
}

TEST_F(AppTest, NewClusterUsesSuppliedToken) {
  const std::string token(64, '3');
  settings.options.token_file = directory.path() + "/given";
  std::ofstream(settings.options.token_file) << "no token\n";
  EXPECT_EQ(App(settings).start().error().code(), Errc::kInvalidArgument);
  std::ofstream(settings.options.token_file) << token << "\n";
  auto app = serve();
  EXPECT_EQ(token_of(settings), token);
  app.reset();
  std::filesystem::remove(settings.options.token_file);
  app = serve();
  EXPECT_EQ(token_of(settings), token);
}

TEST_F(AppTest, KeepsTokenReplacedByOperator) {
  auto app = serve();
  app->watch_directory();
  const std::string before = token_of(settings);
  app.reset();
  const std::string renewed(64, '4');
  std::ofstream(settings.options.data + "/token") << renewed << "\n";
  app = serve();
  // The main thread calls this every second.
  app->watch_directory();
  EXPECT_EQ(token_of(settings), renewed);
  EXPECT_NE(renewed, before);
}

TEST_F(AppTest, RestoresTokenAfterAFlippedBit) {
  const std::string file = settings.options.data + "/token";
  const std::string token(64, '4');
  serve();
  // The copy follows a rotation.
  std::ofstream(file) << token << "\n";
  serve();
  using std::filesystem::perms;
  EXPECT_EQ(std::filesystem::status(file + ".copy").permissions(),
            perms::owner_read | perms::owner_write);
  // Another digit, no digit, white space, and a changed newline.
  for (const std::string& damaged :
       {"5" + token.substr(1), "$" + token.substr(1), token.substr(1) + "\t", token + "*"}) {
    std::ofstream(file) << damaged;
    serve();
    EXPECT_EQ(token_of(settings), token);
  }
  // A corrupt copy is replaced, and is never mistaken for the token.
  std::fstream(file + ".copy") << "5";
  serve();
  EXPECT_EQ(token_of(settings), token);
  std::fstream(file) << "5";
  serve();
  EXPECT_EQ(token_of(settings), token);
}

// Otherwise the operator would believe that a leaked token has been rotated.
TEST_F(AppTest, RefusesMalformedNewTokenInsteadOfRestoringTheOldOne) {
  serve();
  for (const std::string& malformed : {std::string(64, 'F'), std::string()}) {
    std::ofstream(settings.options.data + "/token") << malformed;
    const auto started = App(settings).start();
    ASSERT_FALSE(started);
    EXPECT_THAT(started.error().message(), HasSubstr("64 lowercase hexadecimal digits"));
  }
}

TEST_F(AppTest, RefusesASecondProcessAndATakenPort) {
  auto app = serve();
  App second(settings);
  const auto locked = second.start();
  ASSERT_FALSE(locked);
  EXPECT_EQ(locked.error().code(), Errc::kLocked);
  EXPECT_THAT(locked.error().message(), HasSubstr(settings.options.data));
  EXPECT_EQ(exit_code(locked.error()), 7);
  settings.options.data += "2";
  settings.options.listen = "127.0.0.1:" + std::to_string(app->port());
  App third(settings);
  const auto taken = third.start();
  ASSERT_FALSE(taken);
  EXPECT_EQ(exit_code(taken.error()), 5);
  EXPECT_THAT(taken.error().message(), HasSubstr(settings.options.listen));
  EXPECT_FALSE(std::filesystem::exists(settings.options.data));
}

TEST_F(AppTest, WritesThePortFileAndChangesItsLogLevel) {
  settings.options.port_file = directory.path() + "/port";
  auto app = serve();
  std::ifstream file(settings.options.port_file);
  std::string port;
  ASSERT_TRUE(std::getline(file, port));
  EXPECT_EQ(port, std::to_string(app->port()));
  auto client = connect(*app);
  EXPECT_EQ(client->set_log_level("warn"), "error");
  EXPECT_EQ(client->set_log_level("error"), "warn");
  EXPECT_FALSE(client->set_log_level("loud"));
  file.close();
  EXPECT_TRUE(app->stop());
  EXPECT_FALSE(std::filesystem::exists(settings.options.port_file));
}

// A port file left by a killed process would direct scripts to a dead port.
TEST_F(AppTest, RemovesStalePortFileButKeepsLiveOne) {
  settings.options.port_file = directory.path() + "/port";
  std::ofstream(settings.options.port_file) << "1\n";
  // Make startup fail after the data directory is locked.
  std::filesystem::create_directories(settings.options.data);
  std::ofstream(settings.options.data + "/identity") << "none";
  EXPECT_FALSE(App(settings).start());
  EXPECT_FALSE(std::filesystem::exists(settings.options.port_file));
  std::filesystem::remove_all(settings.options.data);
  auto app = serve();
  EXPECT_FALSE(App(settings).start());
  EXPECT_TRUE(std::filesystem::exists(settings.options.port_file));
}

TEST(ConnectionsWithin, ReservesFileDescriptorsForStorage) {
  EXPECT_EQ(connections_within(1 << 20, 4096), 4096U);
  EXPECT_EQ(connections_within(8192, 4096), 4096U);
  EXPECT_EQ(connections_within(10'000, 65'536), 5904U);
  EXPECT_EQ(connections_within(1024, 4096), 512U);
  EXPECT_EQ(connections_within(1024, 100), 100U);
  EXPECT_EQ(connections_within(0, 4096), 4096U) << "the limit is not known";
}

TEST_F(AppTest, LeavesThePortFileOfAnotherLogd) {
  const std::string path = directory.path() + "/port";
  PortFile first(path);
  PortFile second(path);
  ASSERT_TRUE(first.write(1));
  ASSERT_TRUE(second.write(2));
  first.remove();
  EXPECT_TRUE(std::filesystem::exists(path));
  second.remove();
  EXPECT_FALSE(std::filesystem::exists(path));
}

// Standard output is a file here, as with shell redirection.
TEST_F(AppTest, AppendsPortToRedirectedStdout) {
  ::testing::internal::CaptureStdout();
  std::cout << "before\n" << std::flush;
  PortFile file("/dev/stdout");
  const auto written = file.write(7);
  std::cout << "behind\n" << std::flush;
  file.remove();
  EXPECT_EQ(::testing::internal::GetCapturedStdout(), "before\n7\nbehind\n");
  EXPECT_TRUE(written);
}

}  // namespace
}  // namespace lignum::server::app_test
