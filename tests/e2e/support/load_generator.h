#pragma once

// Producers that append continuously until they are stopped, across server failures.

#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "tests/e2e/support/append_history.h"

namespace lignum::cluster {

// Each writer is an idempotent producer with its own client and thread. It keeps a bounded number
// of appends in flight, spreads them over the shards with eight keys, and records every outcome in
// the AppendHistory. Call start(), stop() and the destructor from one thread.
class Load {
 public:
  struct Options {
    std::string endpoint;
    // See ClientOptions.
    std::string login{};
    bool insecure = false;
    std::string stream;
    std::uint32_t writers = 4;
    // Maximum number of in-flight appends per writer.
    std::uint64_t pending_max = 32;
  };
  Load(Options options, AppendHistory& append_history);
  Load(const Load&) = delete;
  Load& operator=(const Load&) = delete;
  Load(Load&&) = delete;
  Load& operator=(Load&&) = delete;
  // Abandons pending appends.
  ~Load();

  // Connects and starts the writers.
  Result<void> start();
  // Starts no more appends, and waits for the pending ones to complete.
  void stop();

 private:
  void write(std::uint32_t writer);
  void join();

  Options options_;
  AppendHistory& append_history_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<std::thread> threads_;
};

}  // namespace lignum::cluster
