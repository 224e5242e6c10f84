// The feature "erasure" (docs/operating/erasing.md). Every record is a unique word. The client
// appends batches of three and later erases the middle one, the secret.

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "jepsen/live/features/feature.h"
#include "jepsen/live/final_reads.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "storage/io/posix_file.h"
#include "storage/log/segment.h"

namespace lignum::jepsen::live {

namespace {

// Returns the original bytes of a compressed segment, and nothing for any other file.
std::string decompressed(const std::filesystem::path& path) {
  if (path.extension() != ".seg") return {};
  const auto directory = storage::open_posix_directory(path.parent_path());
  if (!directory) return {};
  const auto file = storage::open_segment(**directory, path.filename().string());
  if (!file || storage::columns_of(**file) == nullptr) return {};
  std::string bytes((*file)->size().value_or(0), '\0');
  bytes.resize((*file)->read_at(0, std::as_writable_bytes(std::span(bytes))).value_or(0));
  return bytes;
}

class ErasureFeature final : public Feature {
 public:
  explicit ErasureFeature(const FeatureContext& context)
      : context_(context),
        random_(context.work.seed, "erasure"),
        stream_(context.admin.create_stream("secrets", 1)),
        client_(context.admin.connect(context.admin.add_user(
            "eraser",
            {"--write", stream_.name, "--read", stream_.name, "--manage", stream_.name}))) {}

  void run_until(StopSignal& stop) override {
    for (std::uint64_t round = 0; stop.wait_for(kPause); ++round) {
      append();
      // The secrets accumulate, so that some are erased from old, compressed segments.
      if (round % 2 == 1 || secrets_.empty()) continue;
      erase(random_.below(secrets_.size()));
      check_read();
    }
  }

  Result<void> verify() override {
    TRY(read_replicas(context_.live_cluster, stream_, [&](const Replica& replica) -> Result<void> {
      TRY_ASSIGN(words, read(replica.client));
      if (const auto word = first_erased(words)) {
        violate(fmt::format("node {} still returns {}", replica.node, *word));
      }
      if (const auto word = first_missing(words)) {
        violate(fmt::format("node {} lacks {}, which was not erased", replica.node, *word));
      }
      return {};
    }));
    Words stored;
    static_cast<void>(eventually(kPurgeTimeout, [&] {
      stored = search_files();
      return !first_erased(stored) && !first_missing(stored);
    }));
    if (const auto word = first_erased(stored)) {
      violate(fmt::format("{} still contains {}", stored.at(*word), *word));
    }
    // Otherwise the search could miss secrets, too.
    if (const auto word = first_missing(stored)) violate("no file contains the record " + *word);
    return {};
  }

  [[nodiscard]] std::vector<Count> counts() const override {
    return {{.value = erased_.size(), .what = "records erased", .required = true},
            {.value = kept_.size(), .what = "kept", .required = true},
            {.value = reads_, .what = "reads", .required = true},
            {.value = stale_reads_, .what = "from a node that was behind"}};
  }

 private:
  // Each word, and the file in which it was found.
  using Words = std::map<std::string, std::string>;
  struct Secret {
    std::string word;
    RecordPosition position;
  };
  static constexpr std::chrono::milliseconds kPause{1500};
  // The documented 30 s, and the time to rewrite the segments on a busy machine.
  static constexpr std::chrono::seconds kPurgeTimeout{60};
  static constexpr std::string_view kPrefix = "wordzq";
  static constexpr std::size_t kWordBytes = 24;

  void violate(const std::string& what) const { context_.recorder.violate("erasure: " + what); }

  // Without digits, which column files and search indexes would store apart from the letters.
  std::string draw_word() {
    std::string word(kPrefix);
    while (word.size() < kWordBytes) word += static_cast<char>('a' + random_.below(26));
    return word;
  }

  void append() {
    const auto described = client_->describe_stream(stream_.name);
    if (!described || described->shards.at(0).unavailable) return;
    const std::vector<std::string> words = {draw_word(), draw_word(), draw_word()};
    std::vector<Record> batch;
    batch.reserve(words.size());
    for (const std::string& word : words) batch.push_back({.value = to_bytes(word)});
    const auto ack = client_->append_expecting(stream_.name, ShardNumber(0),
                                               described->shards[0].next, std::move(batch));
    if (!ack) return;
    kept_.insert(words.begin(), words.end());
    secrets_.push_back(
        {.word = words[1],
         .position = {.offset = ack->offset.next(), .append_time = ack->append_time}});
  }

  void erase(std::size_t index) {
    const Secret secret = secrets_[index];
    // Even a request that fails may erase the record.
    kept_.erase(secret.word);
    if (!client_->erase(stream_.name, ShardNumber(0), {secret.position})) return;
    erased_.insert(secret.word);
    secrets_.erase(secrets_.begin() + static_cast<std::ptrdiff_t>(index));
  }

  Result<Words> read(Client& client) const {
    Words words;
    TRY(read_shard(client, stream_, ShardNumber(0), [&](const ReadRecord& record) {
      words.try_emplace(std::string(as_text(record.value)));
    }));
    return words;
  }

  [[nodiscard]] std::optional<std::string> first_erased(const Words& words) const {
    const auto found = std::ranges::find_if(erased_, [&](auto& w) { return words.contains(w); });
    return found == erased_.end() ? std::nullopt : std::optional(*found);
  }

  [[nodiscard]] std::optional<std::string> first_missing(const Words& words) const {
    const auto found = std::ranges::find_if(kept_, [&](auto& w) { return !words.contains(w); });
    return found == kept_.end() ? std::nullopt : std::optional(*found);
  }

  // A node may serve an erased record until it has caught up, but not afterwards.
  void check_read() {
    const auto words = read(*client_);
    if (!words) return;
    ++reads_;
    if (!first_erased(*words)) return;
    ++stale_reads_;
    if (!all_nodes_catch_up()) return;
    if (const auto word = first_erased(read(*client_).value_or(Words()))) {
      violate(fmt::format("a read returned {} after all nodes had applied its erasure", *word));
    }
  }

  // Returns the groups of all nodes, or fails if a node does not reply.
  [[nodiscard]] Result<std::vector<NodeGroupStat>> all_groups() const {
    std::vector<NodeGroupStat> groups;
    for (const std::string& endpoint : context_.admin.endpoints()) {
      TRY_ASSIGN(node, Client::connect({.endpoints = {endpoint},
                                        .token = context_.live_cluster.token(),
                                        .insecure = true,
                                        .connect_timeout = kPause,
                                        .request_timeout = kPause,
                                        .only_endpoints = true}));
      TRY_ASSIGN(stat, node->stat());
      groups.insert(groups.end(), stat.groups.begin(), stat.groups.end());
    }
    return groups;
  }

  // Returns true if all replicas soon apply the entries that any of them has now.
  [[nodiscard]] bool all_nodes_catch_up() const {
    const auto before = all_groups();
    if (!before) return false;
    std::map<GroupId, Index> last;
    for (const NodeGroupStat& each : *before)
      last[each.group] = std::max(last[each.group], each.last);
    return eventually(kPause, [&] {
      const auto now = all_groups();
      return now && std::ranges::all_of(*now, [&](const NodeGroupStat& each) {
               return each.applied >= last[each.group];
             });
    });
  }

  // The nodes are running, so files may disappear meanwhile.
  [[nodiscard]] Words search_files() const {
    Words words;
    for (std::uint32_t node = 1; node <= context_.live_cluster.size(); ++node) {
      if (context_.live_cluster.failed(node)) continue;
      std::error_code error;
      std::filesystem::recursive_directory_iterator entry(context_.live_cluster.node(node).data());
      for (; entry != end(entry); entry.increment(error)) {
        if (!entry->is_regular_file(error)) continue;
        for (const std::string& bytes : {cluster::read_file(*entry), decompressed(*entry)}) {
          for (auto at = bytes.find(kPrefix); at != std::string::npos;
               at = bytes.find(kPrefix, at + 1)) {
            words[bytes.substr(at, kWordBytes)] = entry->path();
          }
        }
      }
    }
    return words;
  }

  const FeatureContext& context_;
  Random random_;
  const AuditedStream stream_;
  const std::unique_ptr<Client> client_;
  // Those whose erasure has not been acknowledged.
  std::vector<Secret> secrets_;
  // Acknowledged records that the client has never tried to erase.
  std::set<std::string> kept_;
  std::set<std::string> erased_;
  std::uint64_t reads_ = 0;
  std::uint64_t stale_reads_ = 0;
};

}  // namespace

std::unique_ptr<Feature> make_erasure(const FeatureContext& context) {
  return std::make_unique<ErasureFeature>(context);
}

}  // namespace lignum::jepsen::live
