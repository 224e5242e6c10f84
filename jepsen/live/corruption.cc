#include "jepsen/live/corruption.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <expected>
#include <filesystem>
#include <fstream>
#include <ios>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include "jepsen/live/live_cluster.h"
#include "jepsen/live/process.h"
#include "net/client/client.h"
#include "raft/base/random.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

namespace fs = std::filesystem;
using std::chrono::milliseconds;

constexpr milliseconds kIntactTimeout{5000};
constexpr milliseconds kIntactPause{50};
constexpr milliseconds kStatTimeout{1000};
constexpr std::uint64_t kFilesMax = 4;
// Most of a new segment is empty.
constexpr int kDraws = 1000;

// The order depends only on the file names. A freshly wiped node may have no files.
std::vector<fs::path> files_of(const fs::path& data,
                               const std::vector<std::string_view>& directories) {
  std::vector<fs::path> files;
  for (const std::string_view directory : directories) {
    std::error_code missing;
    for (const auto& entry : fs::recursive_directory_iterator(data / directory, missing)) {
      if (entry.is_regular_file() && entry.file_size() > 0) files.push_back(entry.path());
    }
  }
  std::ranges::sort(files);
  return files;
}

void flip_byte(const fs::path& path, Random& random) {
  std::fstream file(path, std::ios::binary | std::ios::in | std::ios::out);
  const std::uint64_t size = fs::file_size(path);
  for (int i = 0; i < kDraws; ++i) {
    const auto position = static_cast<std::streamoff>(random.below(size));
    file.seekg(position);
    const int byte = file.get();
    if (byte <= 0 && i + 1 < kDraws) continue;
    file.seekp(position);
    file.put(static_cast<char>(byte ^ (1 << random.below(8))));
    return;
  }
}

using LogEnds = std::map<GroupId, Index>;

// Raises the ends to those that the node reports. Returns false if it does not reply, or if a group
// is corrupt or still being copied.
bool raise(const std::string& endpoint, const std::string& token, LogEnds& last,
           LogEnds& committed) {
  const auto client = Client::connect({.endpoints = {endpoint},
                                       .token = token,
                                       .insecure = true,
                                       .name = "damage",
                                       .connect_timeout = kStatTimeout,
                                       .request_timeout = kStatTimeout,
                                       .only_endpoints = true});
  const auto stat = client ? (*client)->stat() : std::unexpected(client.error());
  if (!stat) return false;
  for (const NodeGroupStat& group : stat->groups) {
    const bool votes = std::ranges::find(group.voters, stat->node) != group.voters.end();
    if (!group.corruption.empty() || !votes) return false;
    last[group.group] = std::max(last[group.group], group.last);
    committed[group.group] = std::max(committed[group.group], group.commit);
  }
  return true;
}

}  // namespace

bool CorruptionInjector::others_intact(std::uint32_t node) const {
  const auto deadline = std::chrono::steady_clock::now() + kIntactTimeout;
  StopSignal never;
  // Without the node, a group of three commits only what both others have synced.
  std::optional<LogEnds> wanted;
  while (std::chrono::steady_clock::now() < deadline) {
    LogEnds last;
    LogEnds committed;
    bool complete = true;
    const auto endpoints = cluster_.endpoints();
    for (std::uint32_t other = 1; other <= cluster_.size(); ++other) {
      if (other == node) continue;
      complete = complete && raise(endpoints[other - 1], cluster_.token(), last, committed);
    }
    if (complete && !wanted) wanted = last;
    if (complete && std::ranges::all_of(*wanted, [&](const auto& group) {
          return committed[group.first] >= group.second;
        })) {
      return true;
    }
    static_cast<void>(never.wait_for(kIntactPause));
  }
  return false;
}

std::optional<std::uint32_t> CorruptionInjector::take(std::uint32_t wanted) {
  const bool redundant = cluster_.wait_until_redundant(kIntactTimeout);
  if (replaced_ && redundant) corrupt_.reset();
  const std::uint32_t node = corrupt_.value_or(wanted);
  cluster_.kill({node});
  if (!(redundant || corrupt_) || !others_intact(node)) return std::nullopt;
  corrupt_ = node;
  replaced_ = false;
  return node;
}

std::optional<std::uint32_t> CorruptionInjector::flip_bytes(std::uint32_t wanted, Random& random) {
  const auto node = take(wanted);
  if (!node) return node;
  const auto files = files_of(cluster_.node(*node).data(), {"."});
  for (std::uint64_t i = files.empty() ? 0 : 1 + random.below(kFilesMax); i > 0; --i) {
    flip_byte(files[random.below(files.size())], random);
  }
  return node;
}

std::optional<std::uint32_t> CorruptionInjector::lose_file(std::uint32_t wanted, Random& random) {
  const auto node = take(wanted);
  if (!node) return node;
  auto files = files_of(cluster_.node(*node).data(), {"groups", "snapshots"});
  // A group that has lost its manifest waits for an operator (docs/internals/log_format.md).
  std::erase_if(files, [](const fs::path& file) { return file.filename() == "manifest"; });
  if (!files.empty()) fs::remove(files[random.below(files.size())]);
  return node;
}

std::optional<std::uint32_t> CorruptionInjector::wipe(std::uint32_t wanted) {
  const auto node = take(wanted);
  if (!node) return node;
  fs::remove_all(cluster_.node(*node).data());
  replaced_ = true;
  return node;
}

}  // namespace lignum::jepsen::live
