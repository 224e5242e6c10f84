#pragma once

// A fixture that runs a node in the test process and sends it HTTP requests.

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "server/app/app.h"
#include "server/settings/options.h"
#include "tests/server/http/http_client.h"
#include "tests/support/temporary_directory.h"

namespace lignum::server::http {

inline constexpr std::string_view kJson = "Content-Type: application/json\r\n";
inline constexpr std::string_view kLines = "Content-Type: application/x-ndjson\r\n";
inline constexpr std::string_view kEvents = "Accept: text/event-stream\r\n";
inline constexpr const char* kRecords = "/v1/streams/app/records";

class HttpServiceTest : public ::testing::Test {
 protected:
  HttpServiceTest() { start("error"); }
  void start(const std::string& log_level) {
    app.reset();
    Settings settings;
    settings.options.listen = "127.0.0.1:0";
    settings.options.http = "127.0.0.1:0";
    settings.options.data = directory.path() + "/data";
    settings.options.groups = 2;
    settings.options.reactors = reactors;
    settings.options.log_level = log_level;
    app = std::make_unique<App>(settings);
    const auto started = app->start();
    EXPECT_TRUE(started) << started.error().message();
  }

  [[nodiscard]] HttpReply call(std::string_view method, std::string_view target,
                               std::string_view body = {}, std::string_view head = {}) const {
    return HttpClient(app->http_port()).call(method, target, body, head);
  }

  // Applies to the next start().
  std::uint32_t reactors = 2;
  TemporaryDirectory directory;
  std::unique_ptr<App> app;
};

}  // namespace lignum::server::http
