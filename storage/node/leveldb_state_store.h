#pragma once

// The production StateStore (state_store.h): one LevelDB database per node, in which the node's
// Raft groups save their state machines so that a restart need not replay the whole log. A snapshot
// file is a separate copy of one group's state at one index.

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/io/file.h"
#include "storage/node/state_store.h"

namespace leveldb {
class DB;
class Env;
}  // namespace leveldb

namespace lignum::storage {

// A digest over all key/value pairs (their number and a 128-bit hash), stored in the database
// itself. LevelDB's checksums do not detect a missing or truncated file, so such corruption would
// otherwise lose writes silently.
struct StateDigest {
  std::uint64_t pairs = 0;
  std::uint64_t low = 0;
  std::uint64_t high = 0;
  friend bool operator==(const StateDigest&, const StateDigest&) = default;
};

// Owned by the node's storage; used by one thread at a time. LevelDB starts its own thread, so
// simulations use MemoryStateStore.
//
// The database is opened with paranoid checks, read with verified checksums and written with sync.
// open() compares all pairs with the digest, so scan() returns the state exactly as some write()
// left it. That is the last write(), unless the file system lost or corrupted the end of a file.
// The caller therefore compares the applied position with its log, and rebuilds the state from a
// snapshot file if the log begins later.
//
// The database is never the only copy: after kCorrupt the caller closes it, calls destroy() and
// rebuilds it from the snapshot file and the log.
//
// After a failed write or compaction, LevelDB refuses all later writes, even when a full disk has
// space again. A failed write therefore closes the database, and the next call reopens it. That
// call fails with kCorrupt if the state is neither the one before nor the one after the failed
// write.
class LevelDbStateStore final : public StateStore {
 public:
  // Opens or creates the database in the directory `path`, whose parent must exist, and reads all
  // of it. Errors: kCorrupt, kLocked if another process has it open, otherwise kIo.
  [[nodiscard]] static Result<std::unique_ptr<LevelDbStateStore>> open(const std::string& path);
  // Like open(path), but in another LevelDB environment, which must outlive the store.
  [[nodiscard]] static Result<std::unique_ptr<LevelDbStateStore>> open(const std::string& path,
                                                                       leveldb::Env& environment);
  // Removes a database that is not open. Succeeds if there is none. kIo.
  [[nodiscard]] static Result<void> destroy(const std::string& path);

  ~LevelDbStateStore() override;
  LevelDbStateStore(const LevelDbStateStore&) = delete;
  LevelDbStateStore& operator=(const LevelDbStateStore&) = delete;

  Result<void> write(const std::vector<StateWrite>& batch) override;
  Result<void> scan(std::string_view prefix,
                    const CopyableFunction<Result<void>(std::string_view key,
                                                        std::string_view value)>& visit) override;
  Result<void> drop(std::string_view prefix) override;

 private:
  LevelDbStateStore(std::string path, leveldb::Env& environment);
  // Opens the database and reads all of it. Leaves it closed after an error.
  [[nodiscard]] Result<StateDigest> open_database();
  [[nodiscard]] Result<StateDigest> verify();
  [[nodiscard]] Result<void> reopen();

  const std::string path_;
  leveldb::Env& environment_;
  // Null after a failed write.
  std::unique_ptr<leveldb::DB> database_;
  StateDigest digest_;
  // The digest that the last failed write would have stored.
  StateDigest attempted_;
};

// Default size limit of check_leveldb(), which holds the whole database in memory.
inline constexpr std::uint64_t kDatabaseCheckedMax = std::uint64_t{1} << 30;

// Copies the database in `directory` into memory and opens the copy as a server would: with
// paranoid checks, reading every pair and comparing the digest. Errors: kCorrupt, kTooLarge if it
// exceeds `bytes_max`, kIo.
[[nodiscard]] Result<void> check_leveldb(Directory& directory,
                                         std::uint64_t bytes_max = kDatabaseCheckedMax);

}  // namespace lignum::storage
