#include "net/wire/cluster_lineage.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "raft/base/check.h"
#include "raft/base/time.h"

namespace lignum::net {

namespace {

constexpr std::size_t kClusterIdBytes = 16;
constexpr std::size_t kFamilyBytes = 6;
constexpr std::string_view kRestoredTag = "LGN";
constexpr std::size_t kRestoredTimeAt = kFamilyBytes + kRestoredTag.size();

// 0 for a cluster that has replaced none.
WallTime restored_at(std::string_view id) {
  if (id.substr(kFamilyBytes, kRestoredTag.size()) != kRestoredTag) return {};
  std::int64_t micros = 0;
  for (const char byte : id.substr(kRestoredTimeAt)) {
    micros = micros * 256 + static_cast<unsigned char>(byte);
  }
  return wall_time(micros);
}

}  // namespace

std::string successor_id(std::string_view old, WallTime now) {
  CHECK(old.size() == kClusterIdBytes);
  std::string id(old.substr(0, kFamilyBytes));
  id += kRestoredTag;
  id.resize(kClusterIdBytes);
  std::int64_t micros = to_micros(std::max(now, restored_at(old) + Duration(1)));
  for (std::size_t i = kClusterIdBytes; i > kRestoredTimeAt; --i, micros /= 256) {
    id[i - 1] = static_cast<char>(micros % 256);
  }
  return id;
}

bool replaces(std::string_view newer, std::string_view older) {
  return newer.size() == kClusterIdBytes && older.size() == kClusterIdBytes &&
         newer.starts_with(older.substr(0, kFamilyBytes)) &&
         restored_at(newer) > restored_at(older);
}

}  // namespace lignum::net
