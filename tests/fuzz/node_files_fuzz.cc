// Fuzzes the loaders of a node's small files: manifest, hard state, identity and snapshot files.
// The first input byte selects the file, and the rest is its content. Loading must report
// corruption or return a state that loads identically again.

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string_view>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/node/hard_state_block.h"
#include "storage/node/identity_file.h"
#include "storage/node/snapshot_file.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::node_files_fuzz {

namespace {

constexpr std::string_view kSnapshotFileName = "snapshot-00000000000000000007";

void write_file(storage::Directory& directory, std::string_view name, Bytes bytes) {
  auto file = directory.open(name, storage::OpenMode::kCreate);
  CHECK(file.has_value());
  CHECK((*file)->write_at(0, bytes).has_value());
}

void check_manifest(storage::Directory& directory) {
  const auto loaded = storage::ManifestFile::load(directory);
  if (!loaded) return;
  const auto manifest = loaded->file->current();
  const auto again = storage::ManifestFile::load(directory);
  CHECK(again.has_value() && again->file->current() == manifest);
}

void check_identity(storage::Directory& directory) {
  const auto identity = storage::load_identity(directory);
  if (!identity) return;
  const auto again = storage::load_identity(directory);
  CHECK(again.has_value() && *again == *identity);
}

void check_snapshot_file(storage::Directory& directory) {
  std::size_t pairs = 0;
  const auto info = storage::read_snapshot_file(
      directory, kSnapshotFileName, [&](std::string_view, std::string_view) -> Result<void> {
        ++pairs;
        return {};
      });
  const auto header = storage::read_snapshot_file_info(directory, kSnapshotFileName);
  CHECK(!info || (header.has_value() && *header == *info));
}

void decode_blocks(Bytes bytes) {
  static_cast<void>(storage::decode_hard_state(bytes));
  static_cast<void>(storage::decode_hard_state_header(bytes));
}

}  // namespace

FUZZ_TARGET(node_files, bytes) {
  Input input(bytes);
  const auto kind = input.take<std::uint8_t>() % 4;
  jepsen::SimDisk disk;
  const auto directory = disk.root();
  switch (kind) {
    case 0:
      write_file(*directory, storage::kManifestName, input.rest());
      return check_manifest(*directory);
    case 1:
      write_file(*directory, storage::kIdentityFileName, input.rest());
      return check_identity(*directory);
    case 2:
      write_file(*directory, kSnapshotFileName, input.rest());
      return check_snapshot_file(*directory);
    default:
      std::array<std::byte, storage::kBlockBytes> block{};
      const Bytes taken = input.take_bytes(block.size());
      std::copy(taken.begin(), taken.end(), block.begin());
      decode_blocks(block);
  }
}

}  // namespace lignum::fuzz::node_files_fuzz
