#pragma once

// A fake client that supports only tails of one single-shard stream. A following tail receives new
// records without a pause and idles only where its script specifies.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"

namespace lignum::cli {

// Record values. The tail idles at each std::nullopt.
using TailScript = std::vector<std::optional<std::string>>;

class BusyTail final : public Tail {
 public:
  using Filter = std::function<bool(const ReadRecord&)>;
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

class BusyClient final : public Client {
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

  Result<void> append(std::string_view /*stream*/, Record /*record*/,
                      AppendCallback /*done*/) override {
    return none();
  }
  Result<void> append_view(std::string_view /*stream*/, const BorrowedRecord& /*record*/,
                           AppendListener& /*listener*/, std::uint64_t /*tag*/) override {
    return none();
  }
  Result<AppendAck> append_wait(std::string_view /*stream*/, Record /*record*/) override {
    return none();
  }
  Result<AppendAck> append_expecting(std::string_view /*stream*/, ShardNumber /*shard*/,
                                     Offset /*expected*/,
                                     std::vector<Record> /*records*/) override {
    return none();
  }
  void flush() override {}
  bool flush_for(std::chrono::milliseconds /*timeout*/) override { return true; }
  std::optional<Error> append_error() override { return std::nullopt; }
  void close() override {}
  Result<StreamDescription> create_stream(std::string_view /*name*/,
                                          StreamOptions /*options*/) override {
    return none();
  }
  Result<std::vector<StreamDescription>> list_streams() override { return none(); }
  Result<StreamDescription> describe_sections(std::string_view /*name*/) override { return none(); }
  void measure_streams(std::span<StreamDescription> /*streams*/) override {}
  Result<StreamDescription> describe_stream(std::string_view /*name*/) override { return none(); }
  Result<Offset> trim(std::string_view /*stream*/, ShardNumber /*shard*/,
                      Offset /*before*/) override {
    return none();
  }
  Result<void> erase(std::string_view /*stream*/, ShardNumber /*shard*/,
                     std::vector<RecordPosition> /*records*/) override {
    return none();
  }
  Result<StreamDescription> change_stream(std::string_view /*name*/,
                                          StreamChanges /*changes*/) override {
    return none();
  }
  Result<std::optional<DeletedStream>> request_deletion(std::string_view /*name*/,
                                                        DeletionOptions /*options*/) override {
    return none();
  }
  Result<std::vector<StreamDescription>> list_deleted_streams() override { return none(); }
  Result<UndoneStream> undo_stream(std::string_view /*name*/, bool /*replace*/) override {
    return none();
  }
  Result<NodeStat> stat() override { return none(); }
  Result<std::vector<ClusterMember>> members() override { return none(); }
  Result<Epoch> wait_for_change(Epoch /*known*/) override { return none(); }
  Result<void> remove_node(NodeId /*node*/) override { return none(); }
  Result<std::vector<ReplicaMove>> drain_node(NodeId /*node*/, bool /*dry_run*/) override {
    return std::vector<ReplicaMove>();
  }
  Result<void> undrain_node(NodeId /*node*/) override { return {}; }
  Result<void> set_cordoned(NodeId /*node*/, bool /*cordoned*/) override { return {}; }
  Result<std::uint32_t> add_groups(std::uint32_t /*count*/) override { return 0U; }
  Result<void> finalize(FeatureLevel /*level*/) override { return {}; }
  Result<ShardLoads> shard_loads(std::string_view /*stream*/) override { return none(); }
  Result<ShardMoved> move_shard(std::string_view /*stream*/, ShardNumber /*shard*/,
                                GroupId /*group*/) override {
    return none();
  }
  Result<Balance> balance(std::optional<bool> /*on*/) override { return none(); }
  Result<std::vector<User>> list_users() override { return none(); }
  Result<NewKey> add_user(const User& /*user*/) override { return none(); }
  Result<void> set_user(const User& /*user*/) override { return none(); }
  Result<void> remove_user(std::string_view /*name*/) override { return none(); }
  Result<NewKey> add_key(std::string_view /*user*/) override { return none(); }
  Result<void> remove_key(std::string_view /*user*/, std::uint32_t /*number*/) override {
    return none();
  }
  Result<ConsumerList> list_consumers(std::string_view /*name*/) override { return none(); }
  Result<std::vector<ConsumerOffset>> seek_consumers(const ConsumerSeek& /*seek*/,
                                                     const TailStart& /*to*/) override {
    return none();
  }
  Result<void> forget_consumers(std::string_view /*name*/) override { return none(); }
  Result<std::string> set_log_level(std::string_view /*level*/) override { return none(); }

 private:
  static std::unexpected<Error> none() { return fail(Errc::kUnsupported, "it only has tails"); }

  const TailScript old_;
  TailScript all_;
  std::uint64_t end_ = 0;
};

}  // namespace lignum::cli
