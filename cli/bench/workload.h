#pragma once

// Types shared by the benchmarks of `logctl bench`: the description of a workload, the values of
// the generated records, and the measured results.

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/payload.h"
#include "storage/format/compression.h"

namespace lignum::cli {

// A log-linear histogram of non-negative integers, such as latencies in nanoseconds.
//
// Every power of two is divided into 64 equal buckets ("parts" in the code), so a value is exact to
// 1.6 %. Values below 128 and the largest value are exact. Needs about 20 KiB and never allocates.
// Not thread-safe.
class Histogram {
 public:
  // Adds `value` `count` times. Negative values count as 0, and values above kValueMax as
  // kValueMax.
  void record(std::int64_t value, std::uint64_t count = 1);

  [[nodiscard]] std::uint64_t count() const { return count_; }
  [[nodiscard]] std::int64_t max() const { return max_; }
  // Returns the smallest value such that `fraction` (0..1) of all values are not larger, rounded up
  // to the end of its bucket but not above max(). Returns 0 if there are no values.
  [[nodiscard]] std::int64_t quantile(double fraction) const;

  // The largest value that can be recorded has kBitsMax bits: about 73 minutes in nanoseconds.
  static constexpr unsigned kBitsMax = 42;
  static constexpr std::int64_t kValueMax = (std::int64_t{1} << kBitsMax) - 1;

 private:
  static constexpr unsigned kPartBits = 6;
  // Two linear ranges of 64 (exact values), then 64 parts for each further power of two.
  static constexpr std::size_t kParts = (kBitsMax - kPartBits + 1) << kPartBits;

  static std::size_t part_of(std::uint64_t value);
  static std::int64_t end_of(std::size_t part);

  std::array<std::uint64_t, kParts> buckets_{};
  std::uint64_t count_ = 0;
  std::int64_t max_ = 0;
};

// The clock of all benchmarks.
using BenchClock = std::chrono::steady_clock;

// A workload that `bench append` measures.
struct Workload {
  // Size of a record's value.
  std::size_t record_bytes = 100;
  // Number of records in flight, over all groups.
  std::size_t in_flight = 64;
  // The number of Raft groups that the appends are spread over, with one stream in each.
  std::size_t groups = 1;
  std::chrono::milliseconds duration{3000};
  // The unmeasured time before the measurement starts.
  std::chrono::milliseconds warmup{300};
  // Records per second, started on a schedule. If nullopt, the benchmark is a closed loop: each
  // acknowledgement starts the next record.
  std::optional<double> rate;
  Codec compression = Codec::kNone;
};

// Upper limits for Workload::in_flight and Workload::record_bytes.
inline constexpr std::size_t kInFlightMax = 65536;
inline constexpr std::size_t kBenchRecordBytesMax = std::size_t{1} << 20;

// The batching rules of the client library (ClientOptions, docs/guides/client.md), which the
// benchmark's own minimal client imitates. A batch is closed at kBenchBatchBytes. A partial batch
// is sent only while fewer than kBenchEagerBatches are in flight. At most kBenchWindow batches per
// shard are in flight.
inline constexpr std::size_t kBenchBatchBytes = std::size_t{256} << 10;
inline constexpr std::size_t kBenchEagerBatches = 2;
inline constexpr std::size_t kBenchWindow = 5;

// The measurements of one run.
struct RunResult {
  // Records that were acknowledged within the measured time.
  std::uint64_t records = 0;
  // Bytes of their values.
  std::uint64_t bytes = 0;
  // The length of the measured time, without the warm-up.
  double seconds = 0;
  // Nanoseconds from the start of a record (with a rate: from its scheduled start) to its
  // acknowledgement.
  Histogram latency;
  // CPU time of the server for the measured records. Nullopt if unknown.
  std::optional<double> server_cpu_seconds;
  // A remark about the server's configuration, for the report, such as "O_DIRECT, pre-written".
  std::string note;

  [[nodiscard]] double records_per_second() const {
    return seconds > 0 ? static_cast<double>(records) / seconds : 0;
  }
  [[nodiscard]] double megabytes_per_second() const {
    return seconds > 0 ? static_cast<double>(bytes) / seconds / 1e6 : 0;
  }
};

// The medians of several runs of one workload.
struct Medians {
  std::size_t runs = 0;
  double records_per_second = 0;
  double megabytes_per_second = 0;
  // Latency percentiles and the maximum, in microseconds.
  double p50 = 0, p90 = 0, p99 = 0, p999 = 0, max = 0;
  // CPU seconds of the server for a million records.
  std::optional<double> cpu_per_million;
  std::string note;
};

// Returns the median; 0 if there are no values.
[[nodiscard]] double median_of(std::vector<double> values);
[[nodiscard]] Medians medians_of(const std::vector<RunResult>& runs);

// A buffer for the value of a generated record. The value contains a serial number, by which the
// record is recognized when it is read back. Not thread-safe.
class BenchValue {
 public:
  static constexpr std::size_t kBytesMin = 8;

  // `bytes` must be at least kBytesMin (CHECKed).
  explicit BenchValue(std::size_t bytes);
  // Writes the serial number `number` into the buffer and returns the value, which is valid until
  // the next call.
  [[nodiscard]] Bytes with(std::uint64_t number);
  // Returns the number in a value, or nullopt if the value is too short.
  [[nodiscard]] static std::optional<std::uint64_t> number_in(Bytes value);

 private:
  std::vector<std::byte> bytes_;
};

// Counts the acknowledged records of one run and their latencies. Only acknowledgements from
// begin(), the end of the warm-up, until end() are counted. With a schedule, the latencies also
// include later acknowledgements, or a stall that lasts beyond end() would leave no trace in them.
class RunStats {
 public:
  RunStats(const Workload& workload, BenchClock::time_point start)
      : begin_(start + workload.warmup),
        end_(begin_ + workload.duration),
        record_bytes_(workload.record_bytes),
        scheduled_(workload.rate.has_value()) {}

  [[nodiscard]] BenchClock::time_point begin() const { return begin_; }
  [[nodiscard]] BenchClock::time_point end() const { return end_; }

  // Adds a record that was started, or due, at `started` and acknowledged at `now`.
  void acknowledged(BenchClock::time_point started, BenchClock::time_point now) {
    if (now < begin_ || (now >= end_ && !scheduled_)) return;
    if (now < end_) ++records_;
    latency_.record(std::chrono::nanoseconds(now - started).count());
  }

  [[nodiscard]] RunResult result() const {
    return {.records = records_,
            .bytes = records_ * record_bytes_,
            .seconds = std::chrono::duration<double>(end_ - begin_).count(),
            .latency = latency_,
            .server_cpu_seconds = {},
            .note = {}};
  }

 private:
  BenchClock::time_point begin_;
  BenchClock::time_point end_;
  std::size_t record_bytes_;
  bool scheduled_;
  std::uint64_t records_ = 0;
  Histogram latency_;
};

// The schedule of records at a fixed rate. Record k is due at start + k / rate, even if earlier
// ones are late. So a stall shows in the latency of every record that it delays (no coordinated
// omission).
class Schedule {
 public:
  Schedule(double rate, BenchClock::time_point start) : rate_(rate), start_(start) {}

  [[nodiscard]] BenchClock::time_point due(std::uint64_t record) const {
    return start_ + std::chrono::duration_cast<BenchClock::duration>(
                        std::chrono::duration<double>(static_cast<double>(record) / rate_));
  }
  // If the next record is due at `now`, returns true and advances to the following record.
  [[nodiscard]] bool take(BenchClock::time_point now) {
    if (due(next_) > now) return false;
    ++next_;
    return true;
  }
  // Number of the record for the next take().
  [[nodiscard]] std::uint64_t next() const { return next_; }

 private:
  double rate_;
  BenchClock::time_point start_;
  std::uint64_t next_ = 0;
};

}  // namespace lignum::cli
