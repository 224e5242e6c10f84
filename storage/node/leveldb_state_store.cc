#include "storage/node/leveldb_state_store.h"

#include <fmt/format.h>
#include <leveldb/db.h>
#include <leveldb/env.h>
#include <leveldb/helpers/memenv.h>
#include <leveldb/iterator.h>
#include <leveldb/options.h>
#include <leveldb/slice.h>
#include <leveldb/status.h>
#include <leveldb/write_batch.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "storage/io/file.h"

#define XXH_STATIC_LINKING_ONLY  // defines XXH3_state_t completely
#include <xxhash.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/format/byte_order.h"
#include "storage/io/thread_name.h"
#include "storage/node/state_store.h"

namespace lignum::storage {

namespace {

// Sorts after every key of a group.
constexpr std::string_view kDigestKey =
    "\xff\xff"
    "digest";
constexpr std::size_t kDigestBytes = 24;

leveldb::Slice slice_of(std::string_view text) { return {text.data(), text.size()}; }
std::string_view view_of(const leveldb::Slice& slice) { return {slice.data(), slice.size()}; }

leveldb::ReadOptions verified_reads() {
  leveldb::ReadOptions options;
  options.verify_checksums = true;
  options.fill_cache = false;
  return options;
}

leveldb::WriteOptions durable_writes() {
  leveldb::WriteOptions options;
  options.sync = true;
  return options;
}

Error error_of(const leveldb::Status& status, const std::string& path) {
  const std::string text = status.ToString();
  const std::string_view view = text;
  if (status.IsIOError() && view.contains("Too many open files")) {
    return Error(Errc::kTooManyFiles,
                 path + ": " + text + "; raise LimitNOFILE= of the service, or 'ulimit -n'");
  }
  if (status.IsIOError() && view.contains("lock ")) {
    return Error(Errc::kLocked, path + ": another process has the state database open");
  }
  if (status.IsIOError() && view.contains("No space left")) {
    return Error(Errc::kNoSpace, path + ": " + text);
  }
  // A missing file that the database refers to, or an empty one (which cannot be mapped), is
  // corruption and not a disk error. LevelDB does not keep errno, so check the text.
  if (status.IsIOError() && !view.contains("No such file") && !view.contains("Invalid argument")) {
    return Error(Errc::kIo, path + ": " + text);
  }
  return Error(Errc::kCorrupt, path + ": " + text);
}

// Adds or removes a pair. The digest is a sum over the hashes of all pairs, so the order does not
// matter.
void count_pair(StateDigest& digest, std::string_view key, std::string_view value, bool present) {
  std::array<std::byte, 8> length{};
  store_le<std::uint64_t>(length, 0, key.size());
  XXH3_state_t state;
  CHECK(XXH3_128bits_reset(&state) == XXH_OK);
  CHECK(XXH3_128bits_update(&state, length.data(), length.size()) == XXH_OK);
  CHECK(XXH3_128bits_update(&state, key.data(), key.size()) == XXH_OK);
  CHECK(XXH3_128bits_update(&state, value.data(), value.size()) == XXH_OK);
  const XXH128_hash_t hash = XXH3_128bits_digest(&state);
  digest.pairs += present ? 1 : std::uint64_t{0} - 1;
  digest.low += present ? hash.low64 : std::uint64_t{0} - hash.low64;
  digest.high += present ? hash.high64 : std::uint64_t{0} - hash.high64;
}

std::string encode(const StateDigest& digest) {
  std::string text(kDigestBytes, '\0');
  const auto bytes = std::as_writable_bytes(std::span(text));
  store_le<std::uint64_t>(bytes, 0, digest.pairs);
  store_le<std::uint64_t>(bytes, 8, digest.low);
  store_le<std::uint64_t>(bytes, 16, digest.high);
  return text;
}

}  // namespace

LevelDbStateStore::LevelDbStateStore(std::string path, leveldb::Env& environment)
    : path_(std::move(path)), environment_(environment) {}

LevelDbStateStore::~LevelDbStateStore() = default;

Result<std::unique_ptr<LevelDbStateStore>> LevelDbStateStore::open(const std::string& path) {
  return open(path, *leveldb::Env::Default());
}

Result<std::unique_ptr<LevelDbStateStore>> LevelDbStateStore::open(const std::string& path,
                                                                   leveldb::Env& environment) {
  // Start the environment's background thread now, because a later failure to create it could not
  // be caught.
  environment.Schedule([](void*) { set_thread_name("leveldb"); }, nullptr);
  std::unique_ptr<LevelDbStateStore> store(new LevelDbStateStore(path, environment));
  TRY_ASSIGN(digest, store->open_database());
  store->digest_ = digest;
  return store;
}

Result<StateDigest> LevelDbStateStore::open_database() {
  leveldb::Options options;
  options.env = &environment_;
  options.create_if_missing = true;
  options.paranoid_checks = true;
  leveldb::DB* raw = nullptr;
  const leveldb::Status status = leveldb::DB::Open(options, path_, &raw);
  if (!status.ok()) {
    return std::unexpected(error_of(status, path_));
  }
  database_.reset(raw);
  auto digest = verify();
  if (!digest) database_.reset();
  return digest;
}

Result<void> LevelDbStateStore::reopen() {
  if (database_ != nullptr) return {};
  TRY_ASSIGN(found, open_database());
  if (found != digest_ && found != attempted_) {
    database_.reset();
    return fail(Errc::kCorrupt, path_ + ": the state database lost writes when it was reopened");
  }
  digest_ = found;
  return {};
}

Result<void> LevelDbStateStore::destroy(const std::string& path) {
  const leveldb::Status status = leveldb::DestroyDB(path, leveldb::Options());
  if (!status.ok()) {
    return fail(Errc::kIo, path + ": " + status.ToString());
  }
  return {};
}

Result<StateDigest> LevelDbStateStore::verify() {
  StateDigest digest;
  TRY(scan("", [&digest](std::string_view key, std::string_view value) -> Result<void> {
    count_pair(digest, key, value, true);
    return {};
  }));
  std::string stored;
  const leveldb::Status status = database_->Get(verified_reads(), slice_of(kDigestKey), &stored);
  if (!status.ok() && !status.IsNotFound()) {
    return std::unexpected(error_of(status, path_));
  }
  if (status.ok() ? stored != encode(digest) : digest.pairs != 0) {
    return fail(Errc::kCorrupt,
                path_ + ": the contents of the state database do not match its digest");
  }
  return digest;
}

Result<void> LevelDbStateStore::write(const std::vector<StateWrite>& batch) {
  TRY(reopen());
  // If a key occurs twice, the last change counts.
  std::map<std::string_view, const std::optional<std::string>*> changes;
  for (const StateWrite& change : batch) {
    CHECK(change.key < kDigestKey);
    changes[change.key] = &change.value;
  }
  StateDigest digest = digest_;
  leveldb::WriteBatch writes;
  std::string old;
  for (const auto& [key, value] : changes) {
    const leveldb::Status found = database_->Get(verified_reads(), slice_of(key), &old);
    if (!found.ok() && !found.IsNotFound()) {
      return std::unexpected(error_of(found, path_));
    }
    if (found.ok()) {
      count_pair(digest, key, old, false);
    }
    if (*value) {
      count_pair(digest, key, **value, true);
      writes.Put(slice_of(key), **value);
    } else {
      writes.Delete(slice_of(key));
    }
  }
  writes.Put(slice_of(kDigestKey), encode(digest));
  const leveldb::Status status = database_->Write(durable_writes(), &writes);
  if (!status.ok()) {
    attempted_ = digest;
    database_.reset();
    return std::unexpected(error_of(status, path_));
  }
  digest_ = digest;
  return {};
}

Result<void> LevelDbStateStore::scan(
    std::string_view prefix,
    const CopyableFunction<Result<void>(std::string_view key, std::string_view value)>& visit) {
  TRY(reopen());
  const std::unique_ptr<leveldb::Iterator> pair(database_->NewIterator(verified_reads()));
  for (pair->Seek(slice_of(prefix)); pair->Valid(); pair->Next()) {
    const std::string_view key = view_of(pair->key());
    if (!key.starts_with(prefix) || key == kDigestKey) {
      break;
    }
    TRY(visit(key, view_of(pair->value())));
  }
  if (!pair->status().ok()) {
    return std::unexpected(error_of(pair->status(), path_));
  }
  return {};
}

Result<void> LevelDbStateStore::drop(std::string_view prefix) {
  std::vector<StateWrite> deletions;
  TRY(scan(prefix, [&](std::string_view key, std::string_view) -> Result<void> {
    deletions.push_back({.key = std::string(key), .value = std::nullopt});
    return {};
  }));
  return write(deletions);
}

namespace {

// Path of the copy in memory. LevelDB's messages contain it.
constexpr std::string_view kPath = "state";

Result<void> copy_file(Directory& directory, const std::string& name, leveldb::Env& memory,
                       std::uint64_t& bytes_left) {
  TRY_ASSIGN(file, directory.open(name, OpenMode::kRead));
  TRY_ASSIGN(size, file->size());
  if (size > bytes_left) {
    return fail(Errc::kTooLarge, "the state database is too large to be checked in memory");
  }
  bytes_left -= size;
  std::vector<std::byte> bytes(size);
  TRY_ASSIGN(read, file->read_at(0, bytes));
  const leveldb::Slice content(reinterpret_cast<const char*>(bytes.data()), read);
  const leveldb::Status written =
      leveldb::WriteStringToFile(&memory, content, std::string(kPath) + "/" + name);
  if (!written.ok()) return fail(Errc::kIo, written.ToString());
  return {};
}

}  // namespace

Result<void> check_leveldb(Directory& directory, std::uint64_t bytes_max) {
  TRY_ASSIGN(names, directory.list());
  // An empty directory is valid: the database was dropped and not written since.
  if (names.empty()) return {};
  const std::unique_ptr<leveldb::Env> memory(leveldb::NewMemEnv(leveldb::Env::Default()));
  bool current = false;
  for (const std::string& name : names) {
    if (name == "LOCK" || name == "LOG" || name == "LOG.old") continue;
    current = current || name == "CURRENT";
    TRY(copy_file(directory, name, *memory, bytes_max));
  }
  if (!current) return fail(Errc::kCorrupt, "the state database is missing its CURRENT file");
  const auto opened = LevelDbStateStore::open(std::string(kPath), *memory);
  if (opened) return {};
  // The copy is in memory, so an error can only come from its content.
  std::string_view reason = opened.error().message();
  const std::string prefix = std::string(kPath) + ": ";
  if (reason.starts_with(prefix)) reason.remove_prefix(prefix.size());
  return fail(Errc::kCorrupt, fmt::format("cannot open the state database: {}", reason));
}

}  // namespace lignum::storage
