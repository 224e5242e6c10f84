#pragma once

// `logctl bench`: parses the flags, runs the measurements of cli/bench and prints them.
// `bench append` and `bench read` measure a running cluster. `bench baseline` measures the
// baseline, a minimal server that only writes and syncs each batch, which shows what the hardware
// allows; `bench append` prints the baseline for comparison.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "cli/bench/load_generator.h"
#include "cli/bench/workload.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "storage/format/compression.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// The maximum value of --repeat.
inline constexpr std::size_t kRepeatMax = 1000;

// The workloads of a benchmark. Every combination of `record_bytes`, `in_flight` (the number of
// outstanding appends) and `groups` is measured.
struct BenchMatrix {
  std::vector<std::size_t> record_bytes = {100};
  std::vector<std::size_t> in_flight = {64};
  // The number of Raft groups to append to; for `bench baseline`, the number of files.
  std::vector<std::size_t> groups = {1};
  // How long each run is measured, and how long it appends before the measurement starts.
  std::chrono::milliseconds duration{3000};
  std::chrono::milliseconds warmup{300};
  // The number of runs per workload. The median is printed.
  std::size_t repeat = 5;
  // Appends per second. If unset, each acknowledgement starts the next append.
  std::optional<double> rate;
  Codec compression = Codec::kNone;
  ListFormat format = ListFormat::kTable;
};

struct BenchAppendOptions {
  BenchMatrix matrix;
  // The stream to append to. It is created if it does not exist, and kept. If unset, the benchmark
  // creates its own streams and deletes them afterwards.
  std::optional<std::string> stream;
  // The directory for the baseline's files. If unset, baseline_directory() chooses it.
  std::optional<std::string> baseline_dir;
  // Also measures the baseline.
  bool baseline = true;
  // Reads back every acknowledged record.
  bool verify = false;
};

// The options of `bench baseline`.
struct BenchBaselineOptions {
  BenchMatrix matrix;
  // The directory for the baseline's files.
  std::string directory;
  // The number of copies. An append is acknowledged when a majority has synced it.
  std::size_t replicas = 1;
  // If true, the baseline appends to growing files instead of overwriting files that it has written
  // in advance.
  bool no_preallocate = false;
};

struct BenchReadOptions {
  std::string stream;
  std::size_t repeat = 5;
  ListFormat format = ListFormat::kTable;
};

// The flags of a BenchMatrix as text.
struct MatrixFlags {
  std::string sizes = "100";
  std::string in_flight = "64";
  std::string groups = "1";
  // The command's name for this flag: --groups or --files.
  const char* groups_flag = "--groups";
  std::string duration = "3s";
  std::string warmup = "300ms";
  std::string repeat = "5";
  std::optional<std::string> rate;
  std::string compression = "none";
  std::string output = "table";
};

// The flags of `logctl bench` as text, and their conversion to options.
struct BenchArguments {
  MatrixFlags append_matrix;
  BenchAppendOptions append;
  bool no_baseline = false;
  MatrixFlags baseline_matrix;
  BenchBaselineOptions baseline{.directory = "."};
  std::string replicas = "1";
  BenchReadOptions read;
  std::string read_repeat = "5";
  std::string read_output = "table";

  // Adds the commands to `app`, which keeps references to this object.
  void declare(CLI::App& app);
  // These convert the flags of one subcommand to its options. They fail with a kInvalidArgument
  // error that names the invalid flag.
  [[nodiscard]] Result<BenchAppendOptions> append_options() const;
  [[nodiscard]] Result<BenchBaselineOptions> baseline_options() const;
  [[nodiscard]] Result<BenchReadOptions> read_options() const;
};

// Returns kInvalidArgument if a workload cannot be measured: a record is too small or too large,
// `in_flight` is 0 or above kInFlightMax, there are too many groups, or the rate is not positive.
[[nodiscard]] Result<void> check_matrix(const BenchMatrix& matrix);

// Returns the default directory for the baseline: the parent of the node's data directory if that
// is on this machine, otherwise the temporary directory. `endpoint` is the node's host:port, and
// `stat` its status.
[[nodiscard]] std::string baseline_directory(const std::string& endpoint, const NodeStat& stat);

// The run functions execute one subcommand and print its results to `terminal`. Setting
// `interrupted` ends the measurement early. `endpoint` is the host:port that `client` connects to.
[[nodiscard]] Result<ExitCode> run_bench_append(Client& client, Terminal& terminal,
                                                const std::string& endpoint,
                                                const BenchAppendOptions& options,
                                                const std::atomic<bool>& interrupted);
// Runs `bench baseline`, which does not need a node.
[[nodiscard]] Result<ExitCode> run_bench_baseline(Terminal& terminal,
                                                  const BenchBaselineOptions& options,
                                                  const std::atomic<bool>& interrupted);
[[nodiscard]] Result<ExitCode> run_bench_read(Client& client, Terminal& terminal,
                                              const BenchReadOptions& options,
                                              const std::atomic<bool>& interrupted);

// The results of one workload, measured on a node, on the baseline, or on both.
struct BenchCell {
  // One combination of the values in a BenchMatrix.
  Workload workload;
  // The medians of the runs on the cluster and on the baseline. Each is unset if not measured.
  std::optional<Medians> append;
  std::optional<Medians> baseline;
  // The result of reading the records back. Set only with BenchAppendOptions::verify.
  std::optional<AckVerifier::Result> verified;
};

// Returns a title, a header, one row each for the node and the baseline, and their ratio.
[[nodiscard]] std::string bench_table(const BenchCell& cell);
// Returns one line of JSON.
[[nodiscard]] std::string bench_json(const BenchCell& cell);

// The results of `bench read`.
struct ReadReport {
  std::string stream;
  std::size_t runs = 0;
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;
  double records_per_second = 0;
  double megabytes_per_second = 0;
};
// These format the report as text for a terminal, and as JSON.
[[nodiscard]] std::string read_table(const ReadReport& report);
[[nodiscard]] std::string read_json(const ReadReport& report);

}  // namespace lignum::cli
