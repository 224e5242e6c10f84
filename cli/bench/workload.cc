#include "cli/bench/workload.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <functional>
#include <optional>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"

namespace lignum::cli {

std::size_t Histogram::part_of(std::uint64_t value) {
  const auto width = static_cast<unsigned>(std::bit_width(value));
  if (width <= kPartBits) return value;
  // The top kPartBits + 1 bits: a leading one and the part's number.
  const unsigned shift = width - kPartBits - 1;
  return (std::size_t{shift} << kPartBits) + (value >> shift);
}

std::int64_t Histogram::end_of(std::size_t part) {
  if (part < (std::size_t{1} << kPartBits)) return static_cast<std::int64_t>(part);
  const std::size_t shift = (part >> kPartBits) - 1;
  const std::uint64_t top = (part & ((std::size_t{1} << kPartBits) - 1)) + (1U << kPartBits);
  return static_cast<std::int64_t>(((top + 1) << shift) - 1);
}

void Histogram::record(std::int64_t value, std::uint64_t count) {
  const std::int64_t bounded = std::clamp<std::int64_t>(value, 0, kValueMax);
  buckets_[part_of(static_cast<std::uint64_t>(bounded))] += count;
  count_ += count;
  max_ = std::max(max_, bounded);
}

std::int64_t Histogram::quantile(double fraction) const {
  if (count_ == 0) return 0;
  const double wanted = std::ceil(std::clamp(fraction, 0.0, 1.0) * static_cast<double>(count_));
  const auto rank = std::max<std::uint64_t>(1, static_cast<std::uint64_t>(wanted));
  std::uint64_t seen = 0;
  for (std::size_t part = 0; part < kParts; ++part) {
    seen += buckets_[part];
    if (seen >= rank) return std::min(end_of(part), max_);
  }
  return max_;
}

double median_of(std::vector<double> values) {
  if (values.empty()) return 0;
  std::ranges::sort(values);
  const std::size_t middle = values.size() / 2;
  if (values.size() % 2 == 1) return values[middle];
  return (values[middle - 1] + values[middle]) / 2;
}

Medians medians_of(const std::vector<RunResult>& runs) {
  constexpr double kNanosPerMicro = 1000;
  constexpr double kMillion = 1e6;
  const auto over = [&runs](const CopyableFunction<double(const RunResult&)>& figure) {
    std::vector<double> values;
    values.reserve(runs.size());
    for (const RunResult& run : runs) values.push_back(figure(run));
    return median_of(values);
  };
  const auto latency = [&over](double fraction) {
    return over([fraction](const RunResult& run) {
      return static_cast<double>(run.latency.quantile(fraction)) / kNanosPerMicro;
    });
  };
  Medians medians{.runs = runs.size(),
                  .records_per_second = over(std::mem_fn(&RunResult::records_per_second)),
                  .megabytes_per_second = over(std::mem_fn(&RunResult::megabytes_per_second)),
                  .p50 = latency(0.5),
                  .p90 = latency(0.9),
                  .p99 = latency(0.99),
                  .p999 = latency(0.999),
                  .max = latency(1.0),
                  .cpu_per_million = std::nullopt,
                  .note = runs.empty() ? "" : runs.front().note};
  const bool cpu_known = !runs.empty() && std::ranges::all_of(runs, [](const RunResult& run) {
    return run.server_cpu_seconds && run.records > 0;
  });
  if (cpu_known) {
    medians.cpu_per_million = over([](const RunResult& run) {
      return *run.server_cpu_seconds * kMillion / static_cast<double>(run.records);
    });
  }
  return medians;
}

BenchValue::BenchValue(std::size_t bytes) : bytes_(bytes) {
  CHECK(bytes >= kBytesMin);
  // Random letters and spaces compress about as well as log lines without their repetition.
  constexpr std::uint64_t kSeed = 7400;
  constexpr std::uint64_t kLetters = 26;
  constexpr std::uint64_t kBlankEvery = 6;
  Random random(kSeed);
  for (std::byte& byte : bytes_) {
    const auto letter = static_cast<unsigned char>('a' + random.below(kLetters));
    byte = std::byte{random.chance(1, kBlankEvery) ? static_cast<unsigned char>(' ') : letter};
  }
}

Bytes BenchValue::with(std::uint64_t number) {
  std::memcpy(bytes_.data(), &number, sizeof number);
  return bytes_;
}

std::optional<std::uint64_t> BenchValue::number_in(Bytes value) {
  std::uint64_t number = 0;
  if (value.size() < sizeof number) return std::nullopt;
  std::memcpy(&number, value.data(), sizeof number);
  return number;
}

}  // namespace lignum::cli
