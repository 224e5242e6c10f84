#pragma once

// A fixture that runs a node in the test process, with a Kafka client, a native client and a topic.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <chrono>
#include <fstream>
#include <iterator>
#include <memory>
#include <string>
#include <thread>

#include "net/client/client.h"
#include "server/app/app.h"
#include "server/kafka/protocol/codec.h"
#include "server/settings/options.h"
#include "tests/server/kafka/socket_client.h"
#include "tests/server/kafka/test_client.h"
#include "tests/support/temporary_directory.h"

namespace lignum::server::kafka {

// True if `done` returns true within a minute.
bool eventually(auto done) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
  while (!done()) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    std::this_thread::yield();
  }
  return true;
}

class KafkaNode : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(restart());
    ASSERT_EQ(client->call(creation_of(kTopic, 2)).topics.at(0).error, Code::kNone);
  }

  void stop() {
    client.reset();
    native.reset();
    app.reset();
  }
  void restart() {
    stop();
    Settings settings;
    settings.options.listen = "127.0.0.1:0";
    settings.options.http = "127.0.0.1:0";
    settings.options.data = directory.path() + "/data";
    settings.options.groups = 2;
    settings.options.reactors = 2;
    settings.options.log_level = "error";
    app = std::make_unique<App>(settings);
    const auto started = app->start();
    ASSERT_TRUE(started) << started.error().message();
    std::ifstream file(directory.path() + "/data/token");
    const std::string token((std::istreambuf_iterator<char>(file)), {});
    native =
        Client::connect({.endpoints = {fmt::format("127.0.0.1:{}", app->port())}, .token = token})
            .value();
    client = connect();
  }
  [[nodiscard]] std::unique_ptr<SocketClient> connect() const {
    return std::make_unique<SocketClient>(app->port());
  }

  TemporaryDirectory directory;
  std::unique_ptr<App> app;
  std::unique_ptr<Client> native;
  std::unique_ptr<SocketClient> client;
};

}  // namespace lignum::server::kafka
