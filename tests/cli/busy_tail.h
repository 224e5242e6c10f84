#pragma once

// A fake client whose tails read a script of one single-shard stream. A following tail receives new
// records without a pause and idles only where its script specifies.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "tests/cli/fake_client.h"

namespace lignum::cli {

// Record values. The tail idles at each std::nullopt.
using TailScript = std::vector<std::optional<std::string>>;

class BusyTail final : public Tail {
 public:
  using Filter = CopyableFunction<bool(const ReadRecord&)>;
  BusyTail(TailScript script, std::uint64_t from, Filter filter = {})
      : script_(std::move(script)), offset_(from), filter_(std::move(filter)) {}

  Result<Item> next(std::chrono::milliseconds /*wait*/) override {
    while (at_ < script_.size()) {
      const std::optional<std::string>& value = script_[at_++];
      if (!value) return Idle{};
      const ReadRecord record = read(*value);
      if (!filter_ || filter_(record)) return record;
    }
    return End{};
  }
  [[nodiscard]] std::string cursor() const override { return "v2:1:0=" + std::to_string(offset_); }
  void stop() override { at_ = script_.size(); }

 private:
  ReadRecord read(const std::string& value) {
    return ReadRecord{.stream = "app",
                      .stream_id = StreamId(1),
                      .shard = ShardNumber(0),
                      .offset = Offset(offset_++),
                      .append_time = WallTime(),
                      .event_time = 0,
                      .key = std::nullopt,
                      .value = std::as_bytes(std::span<const char>(value)),
                      .level = std::nullopt,
                      .fields = {}};
  }

  const TailScript script_;
  std::size_t at_ = 0;
  std::uint64_t offset_;
  const Filter filter_;
};

class BusyClient final : public FakeClient {
 public:
  // `old` holds the records that exist when a tail starts, and `fresh` those that arrive while it
  // reads.
  BusyClient(TailScript old, const TailScript& fresh) : old_(std::move(old)), all_(old_) {
    all_.insert(all_.end(), fresh.begin(), fresh.end());
    for (const auto& value : old_) {
      if (value) ++end_;
    }
  }

  Result<std::unique_ptr<Tail>> tail(TailOptions options) override {
    if (options.start.kind == TailStart::Kind::kLatest) {
      return std::make_unique<BusyTail>(TailScript(), end_);
    }
    return std::make_unique<BusyTail>(options.follow ? all_ : old_, std::uint64_t{0},
                                      options.filter);
  }

 private:
  const TailScript old_;
  TailScript all_;
  std::uint64_t end_ = 0;
};

}  // namespace lignum::cli
