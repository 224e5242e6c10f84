#include "cli/commands/bench.h"

#include <fmt/format.h>
#include <unistd.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <atomic>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <charconv>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/bench/baseline_benchmark.h"
#include "cli/bench/baseline_disk.h"
#include "cli/bench/load_generator.h"
#include "cli/bench/workload.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "storage/format/compression.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kBenchHelp = R"(
An append is in flight from its start until it is acknowledged, at which point the record is on
disk. Results are medians over the runs. Across machines, compare only the ratios of consecutive
runs.)";

constexpr const char* kBenchAppendHelp = R"(
Runs against the node alternate with baseline runs (`bench baseline --replicas 1`) under the same
load, and their ratio is printed. --size, --in-flight and --groups accept lists; every
combination is measured.

Without --rate, each acknowledgement starts the next append. With --rate, appends start on a
schedule and latency is measured from the scheduled time, so a stall affects every append that it
delays.

Examples:
  logctl bench append --size 1KiB --in-flight 1024
  logctl bench append --size 100,1KiB,16KiB --in-flight 1,64,1024 --groups 1,8
  logctl bench append --rate 20000 --in-flight 10000 --duration 30s
  logctl bench append --stream load --verify   keeps the stream, reads every record back)";

constexpr const char* kBenchBaselineHelp = R"(
Measures the baseline: what this disk and the loopback interface achieve without a log. The same
batches are sent, validated, written to existing files with group commit, and synced before they
are acknowledged. With --replicas N, a majority of N copies must be synced.
Requires no node. Writes 64 MiB per file and replica, and removes the files afterwards.

Examples:
  logctl bench baseline --baseline-dir /var/lib/lignum --size 1KiB --in-flight 1024
  logctl bench baseline --replicas 3 --files 8 --no-preallocate)";

constexpr const char* kBenchReadHelp = R"(
Reads the stream from its first record to its end with the client library. From the second run on,
the data comes from the page cache.

Example:
  logctl bench read --stream load)";

Result<std::vector<std::size_t>> list_of(
    const std::string& text,
    const CopyableFunction<Result<std::uint64_t>(std::string_view)>& parse) {
  std::vector<std::size_t> values;
  std::string_view rest = text;
  while (true) {
    const std::size_t comma = std::min(rest.find(','), rest.size());
    TRY_ASSIGN(value, parse(rest.substr(0, comma)));
    values.push_back(value);
    if (comma == rest.size()) return values;
    rest.remove_prefix(comma + 1);
  }
}

Result<std::uint64_t> parse_count(std::string_view text) { return parse_whole_number(text); }

// Accepts any finite number; check_matrix rejects rates that are not positive.
Result<double> parse_append_rate(std::string_view text) {
  double rate = 0;
  const auto [end, error] =
      std::from_chars(text.data(), text.data() + text.size(), rate, std::chars_format::fixed);
  if (error == std::errc{} && end == text.data() + text.size() && std::isfinite(rate)) {
    return rate;
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not a number; write it like 20000", text));
}

Result<std::chrono::milliseconds> milliseconds_of(const std::string& text) {
  TRY_ASSIGN(duration, parse_duration(text));
  return std::chrono::ceil<std::chrono::milliseconds>(duration);
}

Result<BenchMatrix> matrix_of(const MatrixFlags& flags) {
  BenchMatrix matrix;
  TRY_ASSIGN(sizes, flag_value("--size", list_of(flags.sizes, parse_size)));
  matrix.record_bytes = std::move(sizes);
  TRY_ASSIGN(in_flight, flag_value("--in-flight", list_of(flags.in_flight, parse_count)));
  matrix.in_flight = std::move(in_flight);
  TRY_ASSIGN(groups, flag_value(flags.groups_flag, list_of(flags.groups, parse_count)));
  matrix.groups = std::move(groups);
  TRY_ASSIGN(duration, flag_value("--duration", milliseconds_of(flags.duration)));
  matrix.duration = duration;
  TRY_ASSIGN(warmup, flag_value("--warmup", milliseconds_of(flags.warmup)));
  matrix.warmup = warmup;
  TRY_ASSIGN(repeat, flag_value("--repeat", parse_count(flags.repeat)));
  matrix.repeat = repeat;
  if (flags.rate) {
    TRY_ASSIGN(rate, flag_value("--rate", parse_append_rate(*flags.rate)));
    matrix.rate = rate;
  }
  const auto codec = codec_from_name(flags.compression);
  if (!codec) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("'{}' is not a codec; use none, gzip, snappy, lz4 or zstd", flags.compression));
  }
  matrix.compression = *codec;
  TRY_ASSIGN(format, parse_list_format(flags.output));
  matrix.format = format;
  TRY(check_matrix(matrix));
  return matrix;
}

void declare_matrix(CLI::App& command, MatrixFlags& flags, const char* groups, const char* help) {
  command.add_option("--size", flags.sizes, "Record value size in bytes, or a list [100]");
  command.add_option("--in-flight", flags.in_flight, "Appends in flight, or a list [64]");
  flags.groups_flag = groups;
  command.add_option(groups, flags.groups, help);
  command.add_option("--duration", flags.duration, "Length of each run [3s]");
  command.add_option("--warmup", flags.warmup, "Unmeasured warm-up time before each run [300ms]");
  command.add_option("--repeat", flags.repeat, "Number of runs; the median is printed [5]");
  command.add_option("--rate", flags.rate, "Start this many appends per second, on a schedule");
  command.add_option("-z,--compress", flags.compression, "none, gzip, snappy, lz4 or zstd [none]");
  command.add_option("-o,--output", flags.output, "table or json [table]");
}

}  // namespace

void BenchArguments::declare(CLI::App& app) {
  CLI::App* bench = app.add_subcommand("bench", "Benchmark a node against this machine's baseline");
  bench->require_subcommand(1);
  bench->footer(kBenchHelp);
  CLI::App* append_command =
      bench->add_subcommand("append", "Measure the throughput and latency of appends");
  declare_matrix(*append_command, append_matrix, "--groups",
                 "Raft groups to spread the load over, or a list [1]");
  append_command->add_option("--stream", append.stream,
                             "Append to this stream and keep it [temporary streams]");
  append_command->add_option("--baseline-dir", append.baseline_dir,
                             "Directory for the baseline's files [next to the node's data]");
  append_command->add_flag("--no-baseline", no_baseline, "Skip the baseline");
  append_command->add_flag("--verify", append.verify, "Read back every acknowledged record");
  append_command->footer(kBenchAppendHelp);
  CLI::App* baseline_command =
      bench->add_subcommand("baseline", "Measure the baseline: disk and loopback, no log");
  declare_matrix(*baseline_command, baseline_matrix, "--files",
                 "Files to spread the load over, or a list [1]");
  baseline_command->add_option("--baseline-dir", baseline.directory, "Directory to write to [.]");
  baseline_command->add_option("--replicas", replicas,
                               "Number of copies; an append is acknowledged after a majority [1]");
  baseline_command->add_flag("--no-preallocate", baseline.no_preallocate,
                             "Write to growing files instead of pre-written ones");
  baseline_command->footer(kBenchBaselineHelp);
  CLI::App* read_command = bench->add_subcommand("read", "Measure read throughput");
  read_command->add_option("--stream", read.stream, "The stream")->required();
  read_command->add_option("--repeat", read_repeat, "Number of runs; the median is printed [5]");
  read_command->add_option("-o,--output", read_output, "table or json [table]");
  read_command->footer(kBenchReadHelp);
}

Result<BenchAppendOptions> BenchArguments::append_options() const {
  BenchAppendOptions options = append;
  TRY_ASSIGN(matrix, matrix_of(append_matrix));
  options.matrix = std::move(matrix);
  options.baseline = !no_baseline;
  if (options.stream && options.matrix.groups != std::vector<std::size_t>{1}) {
    return fail(Errc::kInvalidArgument,
                "--stream uses one shard in one group; omit --groups or --stream");
  }
  return options;
}

Result<BenchBaselineOptions> BenchArguments::baseline_options() const {
  BenchBaselineOptions options = baseline;
  TRY_ASSIGN(matrix, matrix_of(baseline_matrix));
  options.matrix = std::move(matrix);
  TRY_ASSIGN(count, flag_value("--replicas", parse_count(replicas)));
  options.replicas = count;
  return options;
}

Result<BenchReadOptions> BenchArguments::read_options() const {
  BenchReadOptions options = read;
  TRY_ASSIGN(repeat, flag_value("--repeat", parse_count(read_repeat)));
  options.repeat = repeat;
  if (options.repeat < 1 || options.repeat > kRepeatMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("--repeat must be between 1 and {}", kRepeatMax));
  }
  TRY_ASSIGN(format, parse_list_format(read_output));
  options.format = format;
  return options;
}

namespace {

// Returns the workloads in report order: by group count, then record size, then window.
std::vector<Workload> cells_of(const BenchMatrix& matrix) {
  std::vector<Workload> cells;
  for (const std::size_t groups : matrix.groups) {
    for (const std::size_t record_bytes : matrix.record_bytes) {
      for (const std::size_t in_flight : matrix.in_flight) {
        cells.push_back({.record_bytes = record_bytes,
                         .in_flight = in_flight,
                         .groups = groups,
                         .duration = matrix.duration,
                         .warmup = matrix.warmup,
                         .rate = matrix.rate,
                         .compression = matrix.compression});
      }
    }
  }
  return cells;
}

void report(Terminal& terminal, ListFormat format, const BenchCell& cell) {
  terminal.data(format == ListFormat::kJson ? bench_json(cell) : bench_table(cell));
  terminal.flush();
}

void progress(Terminal& terminal, const Workload& workload, std::string_view side, std::size_t run,
              std::size_t runs) {
  if (!terminal.status_is_tty()) return;
  terminal.status(fmt::format("{} of {}: {}, {} in flight, {}", run + 1, runs, side,
                              workload.in_flight, with_count(workload.groups, "group")));
}

// Installs an exit hook for its lifetime, so that files are removed if the output pipe closes.
class ExitHookGuard {
 public:
  ExitHookGuard(Terminal& terminal, CopyableFunction<void()> act) : terminal_(terminal) {
    terminal_.set_exit_hook(std::move(act));
  }
  ~ExitHookGuard() { terminal_.set_exit_hook(nullptr); }
  ExitHookGuard(const ExitHookGuard&) = delete;
  ExitHookGuard& operator=(const ExitHookGuard&) = delete;

 private:
  Terminal& terminal_;
};

// The dependencies of one cell of `bench append`.
struct AppendBench {
  Client& client;
  Terminal& terminal;
  const BenchAppendOptions& options;
  BaselineBenchmark* baseline;
  const std::atomic<bool>& interrupted;
};

std::optional<double> server_cpu(Client& client) {
  const auto stat = client.stat();
  if (!stat) return std::nullopt;
  return std::chrono::duration<double>(stat->cpu).count();
}

// Alternates between the baseline and the node, so that both run under the same conditions.
Result<BenchCell> measure(const AppendBench& bench, const Workload& workload,
                          const BenchStreams& streams) {
  std::vector<RunResult> appended;
  std::vector<RunResult> limited;
  std::optional<AckVerifier> verifier;
  if (bench.options.verify) verifier.emplace(streams.names().size());
  const std::size_t runs = bench.options.matrix.repeat;
  for (std::size_t run = 0; run < runs; ++run) {
    if (bench.baseline != nullptr) {
      progress(bench.terminal, workload, "baseline", run, runs);
      TRY_ASSIGN(result, bench.baseline->run(workload, bench.interrupted));
      limited.push_back(std::move(result));
    }
    progress(bench.terminal, workload, "append", run, runs);
    AppendLoad load(bench.client, streams.names(), workload, verifier ? &*verifier : nullptr);
    TRY_ASSIGN(result, load.run([&bench] { return server_cpu(bench.client); }, bench.interrupted));
    appended.push_back(std::move(result));
  }
  BenchCell cell{
      .workload = workload, .append = medians_of(appended), .baseline = {}, .verified = {}};
  if (bench.baseline != nullptr) cell.baseline = medians_of(limited);
  if (verifier) {
    TRY(read_back(bench.client, streams.names(), *verifier, bench.interrupted));
    cell.verified = verifier->result();
  }
  return cell;
}

Result<BenchCell> measure_on_own_streams(const AppendBench& bench, const Workload& workload,
                                         std::size_t cell_number) {
  const auto& named = bench.options.stream;
  auto streams = named ? BenchStreams::named(bench.client, *named)
                       : BenchStreams::pinned(bench.client,
                                              fmt::format("bench-{}-{}", ::getpid(), cell_number),
                                              workload.groups);
  if (!streams) return std::unexpected(streams.error());
  auto cell = measure(bench, workload, *streams);
  const auto removed = streams->remove(bench.client);
  if (!removed && cell) {
    bench.terminal.error(
        fmt::format("the benchmark could not delete its streams: {}", removed.error().message()));
  }
  return cell;
}

bool is_loopback(std::string_view endpoint) {
  return endpoint.starts_with("127.") || endpoint.starts_with("localhost:") ||
         endpoint.starts_with("[::1]");
}

}  // namespace

Result<void> check_matrix(const BenchMatrix& matrix) {
  for (const std::size_t bytes : matrix.record_bytes) {
    // A record is a little larger than its value.
    constexpr std::size_t kOverhead = 64;
    if (bytes < BenchValue::kBytesMin || bytes > kBenchRecordBytesMax - kOverhead) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("--size {} is out of range ({} bytes to just below 1MiB)", bytes,
                              BenchValue::kBytesMin));
    }
  }
  for (const std::size_t window : matrix.in_flight) {
    if (window < 1 || window > kInFlightMax) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("--in-flight {} is out of range (1 to {})", window, kInFlightMax));
    }
  }
  for (const std::size_t groups : matrix.groups) {
    if (groups < 1 || groups > BaselineDisk::kFilesMax) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("{} groups or files are out of range (1 to {})", groups,
                              BaselineDisk::kFilesMax));
    }
  }
  if (matrix.repeat < 1 || matrix.repeat > kRepeatMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("--repeat must be between 1 and {}", kRepeatMax));
  }
  if (matrix.duration <= std::chrono::milliseconds(0)) {
    return fail(Errc::kInvalidArgument, "--duration must be more than 0");
  }
  if (matrix.rate && !(*matrix.rate > 0)) {
    return fail(Errc::kInvalidArgument, "--rate must be more than 0 records per second");
  }
  return {};
}

namespace {

// Returns the parent of the node's data directory, if it is on this machine and writable.
std::optional<std::string> beside_data(const std::string& endpoint, const NodeStat& stat) {
  const std::filesystem::path data(stat.data_directory);
  std::error_code ignored;
  if (is_loopback(endpoint) && data.is_absolute() &&
      std::filesystem::is_directory(data.parent_path(), ignored) &&
      ::access(data.parent_path().c_str(), W_OK) == 0) {
    return data.parent_path();
  }
  return std::nullopt;
}

}  // namespace

std::string baseline_directory(const std::string& endpoint, const NodeStat& stat) {
  std::error_code ignored;
  return beside_data(endpoint, stat)
      .value_or(std::filesystem::temp_directory_path(ignored).string());
}

Result<ExitCode> run_bench_append(Client& client, Terminal& terminal, const std::string& endpoint,
                                  const BenchAppendOptions& options,
                                  const std::atomic<bool>& interrupted) {
  TRY(check_matrix(options.matrix));
  TRY_ASSIGN(stat, client.stat());
  std::unique_ptr<BaselineBenchmark> baseline;
  std::string where = "no baseline measured";
  if (options.baseline) {
    const std::string directory = options.baseline_dir.value_or(baseline_directory(endpoint, stat));
    TRY_ASSIGN(rig, BaselineBenchmark::make({.directory = directory,
                                             .files = std::ranges::max(options.matrix.groups),
                                             .replicas = 1,
                                             .kind = BaselineBenchmark::Files::kRecycled}));
    baseline = std::move(rig);
    where = "baseline in " + directory;
    if (!options.baseline_dir && !beside_data(endpoint, stat)) {
      terminal.error(
          fmt::format("warning: the baseline is measured in {}, but the node's data is in {}. If "
                      "these are different disks, the results are not comparable: choose a "
                      "directory on the node's disk with --baseline-dir",
                      directory, stat.data_directory));
    }
  }
  terminal.status(fmt::format(
      "node {} at {}, logd {}, data in {}; {}; every ack after fdatasync; median of {} runs of {}",
      stat.node.value(), endpoint, stat.version, stat.data_directory, where, options.matrix.repeat,
      human_duration(options.matrix.duration)));
  const ExitHookGuard remove_files(terminal, [&baseline] { baseline.reset(); });
  const AppendBench bench{.client = client,
                          .terminal = terminal,
                          .options = options,
                          .baseline = baseline.get(),
                          .interrupted = interrupted};
  std::size_t cell_number = 0;
  for (const Workload& workload : cells_of(options.matrix)) {
    TRY_ASSIGN(cell, measure_on_own_streams(bench, workload, cell_number++));
    report(terminal, options.matrix.format, cell);
    if (cell.verified && cell.verified->lost > 0) {
      return fail(Errc::kCorrupt, fmt::format("{} acknowledged records are not at their offsets",
                                              cell.verified->lost));
    }
  }
  return ExitCode::kOk;
}

Result<ExitCode> run_bench_baseline(Terminal& terminal, const BenchBaselineOptions& options,
                                    const std::atomic<bool>& interrupted) {
  TRY(check_matrix(options.matrix));
  if (options.replicas < 1 || options.replicas > BaselineBenchmark::kReplicasMax) {
    return fail(Errc::kInvalidArgument, fmt::format("--replicas must be between 1 and {}",
                                                    BaselineBenchmark::kReplicasMax));
  }
  TRY_ASSIGN(rig, BaselineBenchmark::make({.directory = options.directory,
                                           .files = std::ranges::max(options.matrix.groups),
                                           .replicas = options.replicas,
                                           .kind = options.no_preallocate
                                                       ? BaselineBenchmark::Files::kGrowing
                                                       : BaselineBenchmark::Files::kRecycled}));
  terminal.status(fmt::format(
      "no log: {} replica{} on loopback, files in {}; every ack after fdatasync on a majority; "
      "median of {} runs of {}",
      options.replicas, options.replicas == 1 ? "" : "s", options.directory, options.matrix.repeat,
      human_duration(options.matrix.duration)));
  const ExitHookGuard remove_files(terminal, [&rig] { rig.reset(); });
  for (const Workload& workload : cells_of(options.matrix)) {
    std::vector<RunResult> runs;
    for (std::size_t run = 0; run < options.matrix.repeat; ++run) {
      progress(terminal, workload, "baseline", run, options.matrix.repeat);
      TRY_ASSIGN(result, rig->run(workload, interrupted));
      runs.push_back(std::move(result));
    }
    report(terminal, options.matrix.format,
           {.workload = workload, .append = {}, .baseline = medians_of(runs), .verified = {}});
  }
  return ExitCode::kOk;
}

Result<ExitCode> run_bench_read(Client& client, Terminal& terminal, const BenchReadOptions& options,
                                const std::atomic<bool>& interrupted) {
  std::vector<RunResult> runs;
  for (std::size_t run = 0; run < options.repeat; ++run) {
    TRY_ASSIGN(result, run_read_load(client, options.stream, interrupted));
    runs.push_back(std::move(result));
  }
  const Medians medians = medians_of(runs);
  const ReadReport found{.stream = options.stream,
                         .runs = runs.size(),
                         .records = runs.empty() ? 0 : runs.back().records,
                         .bytes = runs.empty() ? 0 : runs.back().bytes,
                         .records_per_second = medians.records_per_second,
                         .megabytes_per_second = medians.megabytes_per_second};
  terminal.data(options.format == ListFormat::kJson ? read_json(found) : read_table(found));
  terminal.flush();
  return ExitCode::kOk;
}

namespace {

namespace json = boost::json;

std::string title(const Workload& workload) {
  std::string text = fmt::format("{} records, {} in flight, {}", human_bytes(workload.record_bytes),
                                 workload.in_flight, with_count(workload.groups, "group"));
  if (workload.compression != Codec::kNone) {
    text += fmt::format(", {}", codec_name(workload.compression));
  }
  if (workload.rate) {
    text += fmt::format(", {} per second (latency from the intended start)",
                        grouped(static_cast<std::uint64_t>(*workload.rate)));
  }
  return text + "\n";
}

std::string cpu_text(const std::optional<double>& cpu) {
  return cpu ? fmt::format("{:.2f}", *cpu) : std::string("-");
}

std::string row(std::string_view name, const Medians& m) {
  return fmt::format("  {:<9}{:>12}{:>9.1f}{:>9.0f}{:>9.0f}{:>9.0f}{:>10.0f}{:>9.0f}{:>10}{}{}\n",
                     name, grouped(static_cast<std::uint64_t>(std::llround(m.records_per_second))),
                     m.megabytes_per_second, m.p50, m.p90, m.p99, m.p999, m.max,
                     cpu_text(m.cpu_per_million), m.note.empty() ? "" : "  ", m.note);
}

double ratio(double value, double of) { return of > 0 ? value / of : 0; }

std::string ratio_row(const Medians& append, const Medians& baseline) {
  std::optional<double> cpu;
  if (append.cpu_per_million && baseline.cpu_per_million) {
    cpu = ratio(*append.cpu_per_million, *baseline.cpu_per_million);
  }
  return fmt::format("  {:<9}{:>12.2f}{:>9.2f}{:>9.2f}{:>9.2f}{:>9.2f}{:>10.2f}{:>9.2f}{:>10}\n",
                     "ratio", ratio(append.records_per_second, baseline.records_per_second),
                     ratio(append.megabytes_per_second, baseline.megabytes_per_second),
                     ratio(append.p50, baseline.p50), ratio(append.p90, baseline.p90),
                     ratio(append.p99, baseline.p99), ratio(append.p999, baseline.p999),
                     ratio(append.max, baseline.max), cpu_text(cpu));
}

std::int64_t bytes_of_megabytes(double megabytes) { return std::llround(megabytes * 1e6); }

json::object json_medians(const Medians& m) {
  json::object out;
  out["runs"] = m.runs;
  out["records_per_second"] = m.records_per_second;
  out["bytes_per_second"] = bytes_of_megabytes(m.megabytes_per_second);
  out["latency_us"] = json::object{
      {"p50", m.p50}, {"p90", m.p90}, {"p99", m.p99}, {"p999", m.p999}, {"max", m.max}};
  if (m.cpu_per_million) out["server_cpu_seconds_per_million"] = *m.cpu_per_million;
  if (!m.note.empty()) out["note"] = json::string(m.note.data(), m.note.size());
  return out;
}

}  // namespace

std::string bench_table(const BenchCell& cell) {
  std::string out = title(cell.workload);
  out += fmt::format("  {:<9}{:>12}{:>9}{:>9}{:>9}{:>9}{:>10}{:>9}{:>10}\n", "", "records/s",
                     "MB/s", "p50 us", "p90 us", "p99 us", "p99.9 us", "max us", "CPU s/1M");
  if (cell.append) out += row("append", *cell.append);
  if (cell.baseline) out += row("baseline", *cell.baseline);
  if (cell.append && cell.baseline) out += ratio_row(*cell.append, *cell.baseline);
  if (cell.verified) {
    const AckVerifier::Result& verified = *cell.verified;
    out += fmt::format("  verified: {} acknowledged, {} read back in place, {} not",
                       grouped(verified.acknowledged), grouped(verified.found),
                       grouped(verified.lost));
    if (verified.unchecked > 0) {
      out += fmt::format(", {} not checked for lack of memory", grouped(verified.unchecked));
    }
    out += "\n";
  }
  return out;
}

std::string bench_json(const BenchCell& cell) {
  json::object out;
  out["record_bytes"] = cell.workload.record_bytes;
  out["in_flight"] = cell.workload.in_flight;
  out["group_count"] = cell.workload.groups;
  out["duration_ms"] = cell.workload.duration.count();
  const std::string_view codec = codec_name(cell.workload.compression);
  out["compression"] = json::string(codec.data(), codec.size());
  if (cell.workload.rate) out["rate"] = *cell.workload.rate;
  if (cell.append) out["append"] = json_medians(*cell.append);
  if (cell.baseline) out["baseline"] = json_medians(*cell.baseline);
  if (cell.append && cell.baseline) {
    out["ratio"] = json::object{{"records_per_second", ratio(cell.append->records_per_second,
                                                             cell.baseline->records_per_second)},
                                {"p50", ratio(cell.append->p50, cell.baseline->p50)},
                                {"p99", ratio(cell.append->p99, cell.baseline->p99)}};
  }
  if (cell.verified) {
    out["verified"] = json::object{{"acknowledged", cell.verified->acknowledged},
                                   {"found", cell.verified->found},
                                   {"lost", cell.verified->lost},
                                   {"unchecked", cell.verified->unchecked}};
  }
  return json::serialize(out) + "\n";
}

std::string read_table(const ReadReport& report) {
  return fmt::format(
      "{}: {} records, {}, median of {} runs\n  {} records/s, {:.1f} MB/s ({:.2f} GB/s)\n",
      report.stream, grouped(report.records), human_bytes(report.bytes), report.runs,
      grouped(static_cast<std::uint64_t>(std::llround(report.records_per_second))),
      report.megabytes_per_second, report.megabytes_per_second / 1000);
}

std::string read_json(const ReadReport& report) {
  const json::object out = {{"stream", json::string(report.stream.data(), report.stream.size())},
                            {"runs", report.runs},
                            {"records", report.records},
                            {"bytes", report.bytes},
                            {"records_per_second", report.records_per_second},
                            {"bytes_per_second", bytes_of_megabytes(report.megabytes_per_second)}};
  return json::serialize(out) + "\n";
}

namespace {

Outcome start_bench_append(Runtime& runtime, const BenchAppendOptions& options) {
  const auto run = [&](Session& session) {
    return run_bench_append(session.client, session.terminal,
                            session.global.access.endpoints.front(), options, session.interrupted);
  };
  return run_with_client(runtime, run, [&](ClientOptions& client) {
    client.compression = codec_name(options.matrix.compression);
  });
}

Outcome start_bench_read(Session& session, const BenchReadOptions& options) {
  return run_bench_read(session.client, session.terminal, options, session.interrupted);
}

class BenchCommand final : public Command {
 public:
  void declare(CLI::App& app) override { arguments_.declare(app); }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    const std::string& name = parsed.get_subcommands().front()->get_name();
    if (name == "append") {
      TRY_ASSIGN(options, arguments_.append_options());
      return [options](Runtime& runtime) { return start_bench_append(runtime, options); };
    }
    if (name == "baseline") {
      TRY_ASSIGN(options, arguments_.baseline_options());
      return [options](Runtime& runtime) {
        return run_bench_baseline(runtime.terminal, options, runtime.interrupted);
      };
    }
    TRY_ASSIGN(options, arguments_.read_options());
    return with_client(start_bench_read, std::move(options));
  }

 private:
  BenchArguments arguments_;
};

}  // namespace

std::unique_ptr<Command> make_bench_command() { return std::make_unique<BenchCommand>(); }

}  // namespace lignum::cli
