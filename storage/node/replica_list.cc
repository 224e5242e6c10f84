#include "storage/node/replica_list.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"

namespace lignum::storage {

namespace {

// Far larger than a list of kHardStateGroupsMax replicas.
constexpr std::uint64_t kBytesMax = std::uint64_t{64} << 20;

template <class T>
void append(std::vector<std::byte>& bytes, T value) {
  const std::size_t at = bytes.size();
  bytes.resize(at + sizeof(T));
  store_le<T>(bytes, at, value);
}

// Reads numbers sequentially. Reads past the end return 0.
class Numbers {
 public:
  explicit Numbers(Bytes bytes) : rest_(bytes) {}
  template <class T>
  T next() {
    if (rest_.size() < sizeof(T)) {
      rest_ = {};
      whole_ = false;
      return 0;
    }
    const T value = load_le<T>(rest_, 0);
    rest_ = rest_.subspan(sizeof(T));
    return value;
  }
  // True if all bytes were consumed and no read passed the end.
  [[nodiscard]] bool ended() const { return whole_ && rest_.empty(); }
  [[nodiscard]] bool whole() const { return whole_; }

 private:
  Bytes rest_;
  bool whole_ = true;
};

std::optional<std::vector<LocalReplica>> decode_replicas(Bytes bytes) {
  constexpr std::size_t kCrcBytes = sizeof(std::uint32_t);
  if (bytes.size() < kCrcBytes) return std::nullopt;
  const Bytes body = bytes.first(bytes.size() - kCrcBytes);
  if (crc32c(body) != load_le<std::uint32_t>(bytes, body.size())) return std::nullopt;
  Numbers in(body);
  std::vector<LocalReplica> replicas;
  for (auto left = in.next<std::uint32_t>(); left > 0 && in.whole(); --left) {
    LocalReplica replica{.group = GroupId(in.next<std::uint32_t>()),
                         .incarnation = NodeIncarnation(in.next<std::uint64_t>()),
                         .first_members = {}};
    for (auto members = in.next<std::uint32_t>(); members > 0 && in.whole(); --members) {
      const NodeId node(in.next<std::uint32_t>());
      replica.first_members.push_back(
          {.node = node, .incarnation = NodeIncarnation(in.next<std::uint64_t>())});
    }
    replicas.push_back(std::move(replica));
  }
  return in.ended() ? std::optional(std::move(replicas)) : std::nullopt;
}

Result<std::vector<std::byte>> read_list_file(Directory& root, const char* name) {
  TRY_ASSIGN(file, root.open(name, OpenMode::kRead));
  TRY_ASSIGN(size, file->size());
  std::vector<std::byte> bytes(static_cast<std::size_t>(std::min(size, kBytesMax)));
  TRY_ASSIGN(count, file->read_at(0, bytes));
  bytes.resize(count);
  return bytes;
}

}  // namespace

Result<std::optional<std::vector<LocalReplica>>> load_replica_list(Directory& root) {
  bool corrupt = false;
  for (const char* const name : {kReplicasFileName, kReplicasCopyName}) {
    TRY_ASSIGN(exists, root.exists(name));
    if (!exists) continue;
    TRY_ASSIGN(bytes, read_list_file(root, name));
    if (auto replicas = decode_replicas(bytes)) return replicas;
    corrupt = true;
  }
  if (!corrupt) return std::nullopt;
  return fail(Errc::kCorrupt,
              fmt::format("{}/{}: the list of this node's replicas is corrupt, and so is its copy; "
                          "nothing was changed. Restore the file from a copy, or remove the node "
                          "and join with an empty directory",
                          root.path(), kReplicasFileName));
}

Result<void> store_replica_list(Directory& root, std::span<const LocalReplica> replicas) {
  std::vector<std::byte> bytes;
  append<std::uint32_t>(bytes, static_cast<std::uint32_t>(replicas.size()));
  for (const LocalReplica& replica : replicas) {
    append<std::uint32_t>(bytes, replica.group.value());
    append<std::uint64_t>(bytes, replica.incarnation.value());
    append<std::uint32_t>(bytes, static_cast<std::uint32_t>(replica.first_members.size()));
    for (const ReplicaId& member : replica.first_members) {
      append<std::uint32_t>(bytes, member.node.value());
      append<std::uint64_t>(bytes, member.incarnation.value());
    }
  }
  append<std::uint32_t>(bytes, crc32c(Bytes(bytes)));
  TRY(replace_file(root, kReplicasFileName, bytes));
  return replace_file(root, kReplicasCopyName, bytes);
}

Result<void> repair_replica_list(Directory& root) {
  TRY_ASSIGN(replicas, load_replica_list(root));
  if (!replicas) return {};
  const auto list = read_list_file(root, kReplicasFileName);
  const auto copy = read_list_file(root, kReplicasCopyName);
  if (list && copy && *list == *copy) return {};
  return store_replica_list(root, *replicas);
}

}  // namespace lignum::storage
