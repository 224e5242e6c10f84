// `logctl verify`: checks a data directory for corruption. With --cluster it compares the replicas
// of a running cluster instead; see cluster_verify.h.

#include <fmt/format.h>
#include <signal.h>
#include <sys/statvfs.h>

#include <CLI/App.hpp>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/commands/cluster_verify.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/io/posix_file.h"
#include "storage/node/leveldb_state_store.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"
#include "storage/verify/verify.h"
#include "storage/verify/verify_report.h"

namespace lignum::cli {

namespace {

constexpr const char* kVerifyHelp = R"(
Reads every file in a data directory and checks every byte that logd relies on. Changes nothing.
Each finding is 'corruption' (exit status 7), 'torn' (a write interrupted by a crash, which logd
truncates at its next start), 'orphan' (an unfinished file, which that start removes, or a foreign
file, which it keeps) or 'unchecked' (could not be verified).
With --cluster, checks that all replicas in a running cluster have the same records. Exit status 7
means that replicas differ, 5 that a node does not respond or a shard could not be compared
within --timeout.

Examples:
  logctl verify /var/lib/lignum
  logctl verify --map /var/lib/lignum | less
  logctl verify --cluster
  logctl verify /var/lib/lignum -o json | jq 'select(.finding == "corruption")')";

struct VerifyOptions {
  std::string directory;
  // Also print the purpose of every byte range.
  bool map = false;
  ListFormat format = ListFormat::kTable;
};

namespace json = boost::json;
using storage::ByteRange;
using storage::ByteUse;
using storage::Finding;
using storage::FindingKind;
using storage::VerifyTotals;

std::string counted(std::uint64_t count, std::string_view one, std::string_view many) {
  return fmt::format("{} {}", count, count == 1 ? one : many);
}

double unread_percent(const VerifyTotals& totals) {
  const std::uint64_t rest = totals.bytes - totals.bytes_of(ByteUse::kZeroTail);
  return rest == 0 ? 0.0
                   : 100.0 * static_cast<double>(totals.unread_bytes()) / static_cast<double>(rest);
}

// Unlike the text of storage::byte_use_name(), these values are stable, because scripts read them.
std::string_view json_byte_use(ByteUse use) {
  switch (use) {
    case ByteUse::kHeader:
      return "header";
    case ByteUse::kEntries:
      return "entries";
    case ByteUse::kSyncMarkers:
      return "sync_marker";
    case ByteUse::kSkips:
      return "skip";
    case ByteUse::kCutOff:
      return "truncated_entries";
    case ByteUse::kCompressed:
      return "compressed_segment";
    case ByteUse::kSearchIndex:
      return "search_index";
    case ByteUse::kSummaries:
      return "summaries";
    case ByteUse::kFooter:
      return "footer";
    case ByteUse::kManifest:
      return "manifest";
    case ByteUse::kHardState:
      return "hard_state";
    case ByteUse::kIdentity:
      return "identity";
    case ByteUse::kSnapshotFile:
      return "snapshot";
    case ByteUse::kDatabase:
      return "database";
    case ByteUse::kPadding:
      return "padding";
    case ByteUse::kZeroTail:
      return "zero_tail";
    case ByteUse::kTorn:
      return "torn";
    case ByteUse::kCorrupt:
      return "corrupt";
    case ByteUse::kUnused:
      return "unused";
  }
  return "unused";
}

// Prints each finding as soon as it is reported.
class Printer final : public storage::VerifyVisitor {
 public:
  Printer(Terminal& terminal, const VerifyOptions& options)
      : terminal_(terminal), options_(options) {}

  void on_file(const std::string& path, const std::vector<ByteRange>& map) override {
    if (!options_.map) {
      terminal_.progress(visible(path));
    } else if (options_.format == ListFormat::kJson) {
      json_map(path, map);
    } else {
      text_map(path, map);
    }
  }

  void on_finding(const Finding& finding) override {
    print(finding);
    // A signal terminates the process immediately, so nothing may stay buffered.
    terminal_.flush();
  }

  void tell(const VerifyTotals& totals) {
    if (options_.format == ListFormat::kJson) {
      json_totals(totals);
      return;
    }
    if (options_.map) {
      terminal_.data(fmt::format("unused: {} bytes, {:.2f} % of all but the zero tails ({})\n",
                                 totals.unread_bytes(), unread_percent(totals),
                                 human_bytes(totals.bytes_of(ByteUse::kZeroTail))));
    }
    terminal_.status(fmt::format("{}: {}", options_.directory, verdict(totals)));
    terminal_.status(fmt::format(
        "read {} in {}: {}, {}, {} with {}, {}", human_bytes(totals.bytes),
        counted(totals.files, "file", "files"), counted(totals.groups, "group", "groups"),
        counted(totals.segments, "segment", "segments"),
        counted(totals.entries, "entry", "entries"), counted(totals.records, "record", "records"),
        counted(totals.snapshot_files, "snapshot file", "snapshot files")));
  }

 private:
  void print(const Finding& finding) {
    if (options_.format == ListFormat::kJson) {
      json::object out;
      out["finding"] = storage::finding_kind_name(finding.kind);
      out["path"] = finding.path;
      out["position"] = finding.byte;
      out["bytes"] = finding.bytes;
      out["message"] = finding.what;
      out["advice"] = finding.meaning;
      terminal_.data(json::serialize(out) + "\n");
      return;
    }
    // The other kinds of finding refer to an entire file.
    const bool placed =
        finding.kind == FindingKind::kCorruption || finding.kind == FindingKind::kTorn;
    std::string location;
    if (placed && finding.byte + finding.bytes != 0) {
      location = fmt::format(" byte {}", finding.byte);
      if (finding.bytes != 0) location += fmt::format(" ({} bytes)", finding.bytes);
    }
    terminal_.data(fmt::format("{:10} {}{}: {}\n{:11}{}\n",
                               storage::finding_kind_name(finding.kind), visible(finding.path),
                               location, visible(finding.what), "", visible(finding.meaning)));
  }

  static std::string verdict(const VerifyTotals& totals) {
    const std::uint64_t corruption = totals.count(FindingKind::kCorruption);
    if (corruption != 0)
      return "CORRUPTION found in " + counted(corruption, "location", "locations");
    std::string text = "no corruption found";
    if (totals.count(FindingKind::kTorn) != 0) {
      text += "; a crash left a torn write, which logd truncates at its next start";
    }
    if (totals.count(FindingKind::kUnchecked) != 0) text += "; some data could not be checked";
    return text;
  }

  void text_map(const std::string& path, const std::vector<ByteRange>& map) {
    terminal_.data(fmt::format("{} ({} bytes)\n", visible(path), map.empty() ? 0 : map.back().end));
    for (const ByteRange& range : map) {
      terminal_.data(fmt::format("{:>12} - {:<12} {}\n", range.begin, range.end - 1,
                                 storage::byte_use_name(range.use)));
    }
  }

  void json_map(const std::string& path, const std::vector<ByteRange>& map) {
    json::array ranges;
    for (const ByteRange& range : map) {
      ranges.push_back(json::object{{"position", range.begin},
                                    {"bytes", range.end - range.begin},
                                    {"use", json_byte_use(range.use)}});
    }
    json::object out;
    out["path"] = path;
    out["bytes"] = map.empty() ? 0 : map.back().end;
    out["map"] = std::move(ranges);
    terminal_.data(json::serialize(out) + "\n");
  }

  void json_totals(const VerifyTotals& totals) {
    json::object findings;
    for (const FindingKind kind : {FindingKind::kCorruption, FindingKind::kTorn,
                                   FindingKind::kOrphan, FindingKind::kUnchecked}) {
      findings[storage::finding_kind_name(kind)] = totals.count(kind);
    }
    json::object out;
    out["directory"] = options_.directory;
    out["intact"] = totals.count(FindingKind::kCorruption) == 0;
    out["findings"] = std::move(findings);
    out["files"] = totals.files;
    out["bytes"] = totals.bytes;
    out["group_count"] = totals.groups;
    out["segments"] = totals.segments;
    out["entries"] = totals.entries;
    out["records"] = totals.records;
    out["snapshot_files"] = totals.snapshot_files;
    out["zero_tail_bytes"] = totals.bytes_of(ByteUse::kZeroTail);
    out["unused_bytes"] = totals.unread_bytes();
    // Boost.JSON would write 4.06E-3.
    std::string text = json::serialize(out);
    text.back() = ',';
    terminal_.data(fmt::format("{}\"unused_percent\":{:.6f}}}\n", text, unread_percent(totals)));
  }

  Terminal& terminal_;
  const VerifyOptions& options_;
};

// Returns false if no logd can have the directory open: logd creates the lock file first, and
// cannot write to a read-only file system.
bool may_be_in_use(const std::filesystem::path& directory) {
  struct statvfs status{};
  const bool read_only =
      ::statvfs(directory.c_str(), &status) == 0 && (status.f_flag & ST_RDONLY) != 0;
  return !read_only && std::filesystem::exists(directory / storage::kLockFileName);
}

// Returns kLocal if there is corruption. Fails with kUnavailable while a logd uses the directory,
// kNotFound if the directory does not exist, and otherwise like verify_data_directory().
Result<ExitCode> run_verify(Terminal& terminal, const VerifyOptions& options) {
  // Verification is read-only, so a signal may terminate it at any point.
  ::signal(SIGINT, SIG_DFL);
  ::signal(SIGTERM, SIG_DFL);
  std::error_code error;
  // Opening the directory would create it.
  if (!std::filesystem::is_directory(options.directory, error)) {
    return fail(Errc::kNotFound, options.directory + ": no such directory");
  }
  TRY_ASSIGN(root, storage::open_posix_directory(options.directory));
  Printer printer(terminal, options);
  const storage::VerifierOptions scrub{
      .take_lock = may_be_in_use(options.directory),
      .check_database = [](storage::Directory& state) { return storage::check_leveldb(state); }};
  const auto totals = storage::verify_data_directory(*root, scrub, printer);
  if (!totals && totals.error().code() == Errc::kLocked) {
    return fail(Errc::kUnavailable,
                options.directory + ": a logd is running on it; stop it first, or verify a copy");
  }
  TRY(totals);
  printer.tell(*totals);
  return totals->count(FindingKind::kCorruption) == 0 ? ExitCode::kOk : ExitCode::kLocal;
}

class VerifyCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* verify = app.add_subcommand("verify", "Check a data directory, or the replicas");
    verify->footer(kVerifyHelp);
    verify->add_option("DIR", options_.directory, "The data directory of a stopped logd");
    verify->add_flag("--cluster", cluster_,
                     "Check that all replicas in the cluster have the same records");
    verify->add_flag("--map", options_.map, "Also print the purpose of every byte range");
    verify->add_option("-o,--output", output_, "table or json [table]");
  }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime /*now*/) const override {
    TRY_ASSIGN(format, parse_list_format(output_));
    VerifyOptions options = options_;
    if (options.directory.empty() != cluster_) {
      return fail(Errc::kInvalidArgument, "verify needs either a data directory or --cluster");
    }
    if (!cluster_) {
      options.format = format;
      return [options](Runtime& runtime) { return run_verify(runtime.terminal, options); };
    }
    if (options.map) return fail(Errc::kInvalidArgument, "--map needs a data directory");
    return with_client(run_cluster_verify, ClusterVerifyOptions{.format = format});
  }

 private:
  VerifyOptions options_;
  bool cluster_ = false;
  std::string output_ = "table";
};

}  // namespace

std::unique_ptr<Command> make_verify_command() { return std::make_unique<VerifyCommand>(); }

}  // namespace lignum::cli
