// Sends what spdlog logs to the stream "shop": spdlog_logging [HOST:PORT]
#include <lignum/spdlog_sink.h>
#include <spdlog/spdlog.h>

#include <memory>

int main(int argc, char** argv) {
  const lignum::Logger log(
      {.stream = "shop", .endpoints = {argc > 1 ? argv[1] : "127.0.0.1:7400"}});
  const auto sink = std::make_shared<lignum::SpdlogSink>(log);
  spdlog::set_default_logger(std::make_shared<spdlog::logger>("cart", sink));
  spdlog::warn("disk {} is hot", 3);
}
