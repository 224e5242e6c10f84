// Logs to the stream "shop" and to stderr: logging [HOST:PORT]
#include <lignum/logger.h>

int main(int argc, char** argv) {
  lignum::Logger log({.stream = "shop",
                      .endpoints = {argc > 1 ? argv[1] : "127.0.0.1:7400"},
                      .to_stderr = lignum::LogFormat::kShort});
  log.info("the shop opens", {{"items", 3}});

  // Every record about this order carries the order number.
  const lignum::Logger order = log.with({{"order", 4711}});
  order.info("paid", {{"amount", 42.5}, {"by", "card"}});
  order.warn("the parcel is late", {{"days", 2}});

  log.set_level(lignum::Level::kDebug);
  log.debug("cache miss", {{"key", "cart:17"}});
}  // waits until the records are stored
