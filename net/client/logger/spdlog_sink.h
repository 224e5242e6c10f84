#pragma once

// An spdlog sink that appends messages to a stream.
//
//     auto sink = std::make_shared<lignum::SpdlogSink>(lignum::Logger({.stream = "app"}));
//     spdlog::set_default_logger(std::make_shared<spdlog::logger>("cart", sink));
//     spdlog::warn("disk {} is hot", 3);
//
// Header-only, so that the library does not depend on spdlog. The level, time, logger name and
// source location are copied to the record. spdlog's patterns are not applied, and only spdlog
// filters by level. As with any Logger, a call does not wait for a node.

#include <chrono>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include <spdlog/common.h>
#include <spdlog/details/log_msg.h>
#include <spdlog/formatter.h>
#include <spdlog/sinks/sink.h>
#include "net/client/logger/log_field.h"
#include "net/client/logger/logger.h"
#include "storage/format/level.h"

namespace lignum {

// May be shared by loggers and used from any thread.
class SpdlogSink final : public spdlog::sinks::sink {
 public:
  explicit SpdlogSink(const Logger& logger) : logger_(logger) {}

  void log(const spdlog::details::log_msg& message) override {
    std::vector<LogField> fields;
    const std::string_view name(message.logger_name.data(), message.logger_name.size());
    if (!name.empty()) fields.push_back({.name = "logger", .value = name});
    std::string source;
    if (!message.source.empty()) {
      const std::string_view path = message.source.filename;
      source =
          std::string(path.substr(path.rfind('/') + 1)) + ":" + std::to_string(message.source.line);
      fields.push_back({.name = "source", .value = source});
    }
    logger_.write({.level = level_of(message.level),
                   .text = {message.payload.data(), message.payload.size()},
                   .fields = fields,
                   .time = message.time});
  }
  // Blocks for at most LoggerOptions::flush_timeout.
  void flush() override { logger_.flush(); }
  void set_pattern(const std::string& /*pattern*/) override {}
  void set_formatter(std::unique_ptr<spdlog::formatter> /*formatter*/) override {}

 private:
  static Level level_of(spdlog::level::level_enum level) {
    switch (level) {
      case spdlog::level::trace:
        return Level::kTrace;
      case spdlog::level::debug:
        return Level::kDebug;
      case spdlog::level::warn:
        return Level::kWarn;
      case spdlog::level::err:
        return Level::kError;
      case spdlog::level::critical:
        return Level::kCritical;
      case spdlog::level::info:
      case spdlog::level::off:
      case spdlog::level::n_levels:
        break;
    }
    return Level::kInfo;
  }

  Logger logger_;
};

}  // namespace lignum
