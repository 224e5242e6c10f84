#include <algorithm>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/tidy/rules.h"
#include "tests/tidy/tree.h"

namespace lignum::tidy {

namespace {

// A name matches every path that starts with it: the path itself, a directory ("net/"), or a prefix
// of file names ("storage/format/record" matches storage/format/record_batch.cc).
bool matches(std::string_view path, const Names& names) {
  return std::ranges::any_of(names, [&](auto name) { return path.starts_with(name); });
}

const Names kBase = {"raft/base/", "raft/options."};
// Codecs and the file system interface. Every layer above may use them.
const Names kFormats = {"storage/format/",           "storage/io/data_layout.",
                        "storage/io/disk_reserve.",  "storage/io/file.",
                        "storage/text/encoding.",    "storage/text/json_scanner.",
                        "storage/text/secret_hash.", "storage/text/short_bytes.",
                        "storage/text/utf8.",        "storage/io/huge_page_pool."};
// Text, log line parsers and the query language, shared by clients and servers.
const Names kQuery = {"storage/parse/", "storage/query/", "storage/text/"};
// The log and the files of a node.
const Names kLog = {"storage/io/", "storage/log/", "storage/node/", "storage/columns/",
                    "storage/verify/"};
// What all of net/ may use.
const Names kNet = kBase + kFormats + kQuery +
                   Names{"raft/entry.h",
                         "raft/membership.h",
                         "raft/messages.h",
                         "storage/io/sleep.h",
                         "storage/io/thread_name.h",
                         "storage/object/",
                         "net/"};
// The deterministic parts of net/ that the server core may use.
const Names kPureNet = {"net/routing/",
                        "net/proto/",
                        "net/wire/call.",
                        "net/wire/client_credentials.",
                        "net/wire/cluster_lineage.",
                        "net/wire/resource_budget.",
                        "net/peer/fitness_report",
                        "net/peer/peer_message",
                        "net/peer/snapshot_messages",
                        "net/peer/repair_messages"};
const Names kServerCore = {"server/access/", "server/base/",    "server/consumers/",
                           "server/group/",  "server/replica/", "server/state/"};
const Names kCompression = {"zstd.h", "lz4.h",    "lz4frame.h", "snappy.h", "snappy-sinksource.h",
                            "zlib.h", "xxhash.h", "isa-l.h",    "isa-l/"};

// A layer: its files, and the project and third-party headers that they may include. A file belongs
// to the first layer that matches it.
struct Layer {
  std::string_view name;
  Names files;
  Names project;
  Names third_parties;
};

const std::vector<Layer> kLayers = {
    {.name = "base", .files = kBase, .project = kBase, .third_parties = {}},
    {.name = "raft core", .files = {"raft/"}, .project = {"raft/"}, .third_parties = {}},
    {.name = "formats",
     .files = kFormats,
     .project = kBase + kFormats + Names{"raft/entry.h"},
     .third_parties = kCompression + Names{"fmt/"}},
    {.name = "query",
     .files = kQuery,
     .project = kBase + kFormats + kQuery,
     .third_parties = {"fmt/", "boost/", "re2/", "utf8proc.h", "cctz/", "xxhash.h"}},
    {.name = "object stores",
     .files = {"storage/object/"},
     .project = kBase + kFormats + Names{"storage/io/", "storage/object/", "storage/text/"},
     .third_parties = {"fmt/", "boost/property_tree/", "curl/", "openssl/"}},
    {.name = "column search",
     .files = {"storage/columns/search/"},
     .project = kBase + kFormats + kQuery + Names{"raft/entry.h", "storage/columns/"},
     .third_parties = {"boost/container_hash/", "boost/unordered/", "re2/", "utf8proc.h",
                       "xxhash.h"}},
    // The log may use column files, so they know only the format of its segments.
    {.name = "columns",
     .files = {"storage/columns/"},
     .project = kBase + kFormats + Names{"raft/entry.h", "storage/columns/"},
     .third_parties = kCompression + Names{"fmt/", "boost/unordered/"}},
    {.name = "storage",
     .files = {"storage/"},
     // output.h for the hard state, which storage keeps.
     .project =
         kBase + kFormats + kLog + Names{"raft/entry.h", "raft/hard_state.h", "raft/output.h"},
     .third_parties = kCompression + Names{"fmt/", "leveldb/", "utf8proc.h"}},
    // Compiled by programs that use spdlog, not by the library.
    {.name = "spdlog sink",
     .files = {"net/client/logger/spdlog_sink.h"},
     .project = {"storage/format/level.h", "net/client/logger/"},
     .third_parties = {"spdlog/"}},
    // Bundles are compressed segments.
    {.name = "backups",
     .files = {"net/backup/"},
     .project = kNet + Names{"storage/columns/search/filter_keys.h", "storage/log/column_bundle.h"},
     .third_parties = {"fmt/", "google/", "openssl/"}},
    {.name = "LogQL",
     .files = {"net/logql/"},
     .project = kNet,
     .third_parties = {"fmt/", "boost/", "re2/"}},
    {.name = "net",
     .files = {"net/"},
     .project = kNet,
     .third_parties = {"fmt/", "boost/", "google/", "openssl/", "xxhash.h"}},
    {.name = "server core",
     .files = kServerCore,
     .project = Names{"raft/", "storage/text/cluster_settings.",
                      "storage/text/stream_settings_text.", "storage/text/units."} +
                kFormats + kLog + kServerCore + kPureNet,
     .third_parties = {"fmt/", "google/", "xxhash.h"}},
    {.name = "server front ends",
     .files = {"server/alerts/", "server/http/", "server/kafka/"},
     .project = {"raft/", "storage/", "net/", "server/"},
     .third_parties = kCompression + Names{"fmt/", "boost/", "google/", "openssl/", "re2/"}},
    {.name = "server",
     .files = {"server/"},
     .project = {"raft/", "storage/", "net/", "server/"},
     .third_parties = {"fmt/", "boost/", "google/", "CLI/", "toml++/", "openssl/", "curl/",
                       "cjose/"}},
    {.name = "cli",
     .files = {"cli/"},
     .project = kBase + Names{"raft/entry.h", "storage/", "net/", "cli/"},
     // The baseline of the benchmark speaks the wire protocol; Boost.JSON reports by error_code.
     .third_parties = {"fmt/", "boost/json", "boost/system/", "google/", "CLI/", "toml++/", "curl/",
                       "re2/", "systemd/", "xxhash.h", "yaml-cpp/", "zconf.h", "zlib.h"}},
};

// Adapters to the operating system and to LevelDB. The server core uses their interfaces instead.
const Names kAdapters = {"storage/io/disk_pacer.h",
                         "storage/io/file_reclaimer.h",
                         "storage/io/posix_descriptor.h",
                         "storage/io/posix_file.h",
                         "storage/io/sleep.h",
                         "storage/io/write_mode_selector.h",
                         "storage/node/leveldb_state_store.h"};

// The target of an #include line; quoted is true for "...".
struct Include {
  std::string_view target;
  bool quoted = false;
};

Include parse_include(std::string_view line) {
  constexpr std::string_view kStart = "#include ";
  if (!line.starts_with(kStart) || line.size() < kStart.size() + 2) {
    return {};
  }
  line.remove_prefix(kStart.size());
  const bool quoted = line.front() == '"';
  line.remove_prefix(1);
  return {.target = line.substr(0, line.find(quoted ? '"' : '>')), .quoted = quoted};
}

// Standard C++ headers have no dot; those of C and POSIX are left to check_adapters.
bool is_third_party(std::string_view target) {
  static const Names kKnown =
      kCompression + Names{"fmt/",     "boost/",   "google/", "leveldb/",   "spdlog/", "CLI/",
                           "toml++/",  "openssl/", "re2/",    "gtest/",     "gmock/",  "benchmark/",
                           "systemd/", "curl/",    "cctz/",   "utf8proc.h", "cjose/",  "yaml-cpp/"};
  return matches(target, kKnown);
}

std::string violation(const Layer& layer, const Include& include) {
  const std::string target(include.target);
  std::string message = std::string(layer.name) + " must not include " + target;
  if (!include.quoted) {
    return is_third_party(target) && !matches(target, layer.third_parties) ? message : "";
  }
  if (is_third_party(target)) {
    return "third parties are included as <" + target + ">";
  }
  // Generated headers are at the top of the build directory.
  if (target.ends_with(".pb.h")) {
    return matches("google/", layer.third_parties) ? "" : message;
  }
  if (layer.name == "server core" && matches(target, kAdapters)) {
    return message + ": use its interface";
  }
  // Only the column search depends on the query language.
  if (target.starts_with("storage/columns/search/") && !matches("storage/query/", layer.project)) {
    return message;
  }
  return matches(target, layer.project) ? "" : message;
}

}  // namespace

Findings check_layers(const Tree& tree) {
  Findings findings;
  for (const auto& [path, text] : tree.files()) {
    const auto layer = std::ranges::find_if(
        kLayers, [&](const Layer& candidate) { return matches(path, candidate.files); });
    if (!is_source(path) || layer == kLayers.end()) {
      continue;
    }
    int number = 0;
    for (const std::string_view line : lines_of(text)) {
      ++number;
      const Include include = parse_include(line);
      if (std::string message = include.target.empty() ? "" : violation(*layer, include);
          !message.empty()) {
        findings.push_back({.file = path, .line = number, .message = std::move(message)});
      }
    }
  }
  return findings;
}

}  // namespace lignum::tidy
