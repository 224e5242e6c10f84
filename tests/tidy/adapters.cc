#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "tests/tidy/rules.h"
#include "tests/tidy/tree.h"

namespace lignum::tidy {

namespace {

// A source of nondeterminism: the words that access it, and the adapters that may use them.
struct Restriction {
  std::string_view what;
  Names words;
  // Path prefixes.
  Names adapters;
};

// The files that own sockets, threads and clocks.
const Names kClientAdapters = {"net/client/asio_client.",
                               "net/backup/runner.",
                               "net/client/admin/cluster_view.cc",
                               "net/client/client.cc",
                               "net/client/client_socket.",
                               "net/client/name_lookup.",
                               "net/ingest/record_parser.",
                               "net/ingest/rule_runner.",
                               "net/client/consumer_cursor.",
                               "net/client/logger/",
                               "net/client/tail/blocking_tail.",
                               "net/client/tail/event_time_tail.",
                               "net/client/tail/pattern_tail.",
                               "net/client/tail/pipeline_tail.",
                               "net/client/tail/reverse_tail.",
                               "net/client/tail/missing_field_hints.",
                               "net/rpc/",
                               "storage/io/sleep.",
                               "storage/object/directory_store.",
                               "storage/object/s3_store."};
const Names kServerAdapters = {"server/alerts/alert_service.",
                               "server/app/app.",
                               "server/app/logd.",
                               "server/app/peer_discovery.",
                               "server/app/startup.",
                               "server/backup/backup_schedule.",
                               "server/http/",
                               "server/peer/peer_transport.",
                               "server/peer/join.",
                               "server/peer/peer_link.",
                               "server/process/",
                               "server/sso/oidc_client.",
                               "server/syslog/message_writer.",
                               "server/syslog/udp_receiver."};
const Names kTools = {"cli/", "jepsen/live/", "jepsen/seed_runner.", "tests/"};

const std::vector<Restriction>& restrictions() {
  static const std::vector<Restriction> kRestrictions = {
      {.what = "a thread",
       .words = {"std::thread", "std::jthread", "std::async", "pthread_create"},
       .adapters = kClientAdapters + kServerAdapters + kTools},
      {.what = "a lock other than the annotated Mutex",
       .words = {"std::mutex", "std::shared_mutex", "std::recursive_mutex",
                 "std::condition_variable", "std::lock_guard", "std::unique_lock",
                 "std::scoped_lock"},
       .adapters = {"raft/base/mutex.h"}},
      {.what = "a clock",
       .words = {"steady_clock", "system_clock", "high_resolution_clock", "clock_gettime",
                 "gettimeofday", "std::time"},
       .adapters = kClientAdapters + kServerAdapters + kTools +
                   Names{"storage/io/disk_pacer.", "storage/io/write_mode_selector."}},
      {.what = "Asio",
       .words = {"boost/asio"},
       .adapters = kClientAdapters + kServerAdapters + kTools},
      {.what = "a random device",
       .words = {"std::random_device", "getrandom"},
       // No result of a hash table depends on its secret, so the simulator stays deterministic.
       .adapters =
           kClientAdapters + kServerAdapters + kTools + Names{"storage/text/secret_hash.cc"}},
      {.what = "a sleep",
       .words = {"sleep_for", "sleep_until", "usleep", "nanosleep"},
       .adapters = {}},
      {.what = "a system call on files",
       .words = {"::open", "::pread", "::pwrite", "::fdatasync", "::fsync", "::rename", "::unlink"},
       .adapters = kServerAdapters + kTools + Names{"storage/io/posix_"}},
  };
  return kRestrictions;
}

bool is_adapter(std::string_view path, const Names& adapters) {
  return std::ranges::any_of(adapters, [&](auto prefix) { return path.starts_with(prefix); });
}

void check_line(const std::string& line, const Restriction& restriction, Finding place,
                Findings& findings) {
  for (const std::string_view word : restriction.words) {
    if (has_word(line, word)) {
      place.message = std::string(word) + ": " + std::string(restriction.what) +
                      " belongs in an adapter (see tests/tidy/adapters.cc)";
      findings.push_back(place);
    }
  }
}

}  // namespace

Findings check_adapters(const Tree& tree) {
  Findings findings;
  for (const auto& [path, text] : tree.files()) {
    if (!is_source(path)) {
      continue;
    }
    const auto lines = code_lines_of(text);
    for (const Restriction& restriction : restrictions()) {
      if (is_adapter(path, restriction.adapters)) {
        continue;
      }
      int number = 0;
      for (const std::string& line : lines) {
        check_line(line, restriction, {.file = path, .line = ++number, .message = ""}, findings);
      }
    }
  }
  return findings;
}

}  // namespace lignum::tidy
