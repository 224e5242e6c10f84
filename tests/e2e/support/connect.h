#pragma once

// Connects a client to a real node.

#include <gtest/gtest.h>

#include <memory>
#include <utility>

#include "jepsen/live/logd_process.h"
#include "net/client/client.h"

namespace lignum::cluster {

// Uses `node` as the only given endpoint. On an error, fails the test and returns null.
inline std::unique_ptr<Client> connect(const Node& node, ClientOptions options = {}) {
  options.endpoints = {node.endpoint()};
  auto client = Client::connect(std::move(options));
  EXPECT_TRUE(client) << client.error().describe();
  return client ? *std::move(client) : nullptr;
}

}  // namespace lignum::cluster
