#pragma once

// An in-memory Client that needs no node and no threads. Callbacks and listeners run before
// append() returns, and the append time advances by one microsecond per record.

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"

namespace lignum::cli {

class FakeClient : public Client {
 public:
  struct Stored {
    Record record;
    WallTime append_time{};
    std::uint64_t offset = 0;
    std::uint32_t shard = 0;
  };
  struct Stream {
    StreamDescription description;
    std::vector<Stored> records;  // in append order
    std::vector<std::uint64_t> next;
  };

  // If this returns an error, append number `append` (counted from 0) completes with that error.
  CopyableFunction<std::optional<Error>(std::uint64_t append)> outcome;
  // If true, append() completes at the next flush() instead of before it returns.
  bool replies_at_flush = false;
  // If this returns an error, append() and append_expecting() return it immediately.
  CopyableFunction<std::optional<Error>(const Record&)> refusal;
  // A tail reports `gaps` before its records, and `stalled` when it becomes idle.
  std::vector<Gap> gaps;
  std::optional<Error> stalled;
  // If this returns an error for one of its records, erase() fails with it.
  CopyableFunction<std::optional<Error>(std::string_view stream, Offset)> erase_error;
  Balance balance_state;
  NodeStat node;
  // The HOST:PORT of `node`.
  std::string address;
  std::string log_level = "info";
  std::map<std::string, User, std::less<>> users;
  std::map<std::string, Stream, std::less<>> streams;
  // What each tail reports to TailOptions::on_search.
  std::vector<SearchWork> search_work;
  // The buffer_bytes_max of each tail that was opened.
  std::vector<std::size_t> tail_buffers;
  // A tail omits the records at this offset, as if they were erased after it chose its start.
  std::optional<Offset> vanishing_offset;
  std::map<std::string, ConsumerGroup, std::less<>> consumers;
  std::vector<std::string> calls;
  // The arguments of the latest create_stream() and seek_consumers() calls.
  StreamOptions last_create;
  TailStart last_seek;

  Stream& make(const std::string& name, std::uint32_t shards = 1);

  Result<void> append(std::string_view stream, Record record, AppendCallback done) override;
  Result<void> append_view(std::string_view stream, const BorrowedRecord& record,
                           AppendListener& listener, std::uint64_t tag) override;
  Result<AppendAck> append_wait(std::string_view stream, Record record) override;
  Result<AppendAck> append_expecting(std::string_view stream, ShardNumber shard, Offset expected,
                                     std::vector<Record> records) override;
  void flush() override;
  bool flush_for(std::chrono::milliseconds /*timeout*/) override {
    flush();
    return true;
  }
  std::optional<Error> append_error() override { return std::nullopt; }
  void close() override {}
  Result<std::unique_ptr<Tail>> tail(TailOptions options) override;
  Result<StreamDescription> create_stream(std::string_view name, StreamOptions options) override;
  Result<std::vector<StreamDescription>> list_streams() override;
  Result<StreamDescription> describe_stream(std::string_view name) override;
  // list_streams() has returned the sizes already.
  void measure_streams(std::span<StreamDescription> /*listed*/) override {}
  Result<StreamDescription> describe_sections(std::string_view name) override {
    return describe_stream(name);
  }
  Result<Offset> trim(std::string_view stream, ShardNumber shard, Offset before) override;
  Result<void> erase(std::string_view stream, ShardNumber shard,
                     std::vector<RecordPosition> records) override;
  Result<StreamDescription> change_stream(std::string_view name, StreamChanges changes) override;
  // Like a cluster at feature level 1, it purges a deleted stream at once.
  Result<std::optional<DeletedStream>> request_deletion(std::string_view name,
                                                        DeletionOptions options) override;
  Result<std::vector<StreamDescription>> list_deleted_streams() override { return {}; }
  Result<UndoneStream> undo_stream(std::string_view /*name*/, bool /*replace*/) override {
    return fail(Errc::kUnsupported, "nothing can be undone");
  }
  Result<NodeStat> stat() override { return node; }
  Result<std::vector<ClusterMember>> members() override {
    return std::vector<ClusterMember>{{.node = node.node, .address = address}};
  }
  Result<Epoch> wait_for_change(Epoch known) override {
    return std::max(known, Epoch(streams.size()));
  }
  Result<void> remove_node(NodeId /*node*/) override { return {}; }
  Result<std::vector<ReplicaMove>> drain_node(NodeId /*node*/, bool /*dry_run*/) override {
    return std::vector<ReplicaMove>();
  }
  Result<void> undrain_node(NodeId /*node*/) override { return {}; }
  Result<void> set_cordoned(NodeId /*node*/, bool /*cordoned*/) override { return {}; }
  Result<std::uint32_t> add_groups(std::uint32_t /*count*/) override { return 0U; }
  Result<void> finalize(FeatureLevel /*level*/) override { return {}; }
  Result<ShardLoads> shard_loads(std::string_view /*stream*/) override { return ShardLoads(); }
  Result<ShardMoved> move_shard(std::string_view /*stream*/, ShardNumber /*shard*/,
                                GroupId /*group*/) override {
    return ShardMoved();
  }
  Result<Balance> balance(std::optional<bool> /*on*/) override { return balance_state; }
  Result<std::vector<User>> list_users() override;
  Result<NewKey> add_user(const User& user) override;
  Result<void> set_user(const User& user) override;
  Result<void> remove_user(std::string_view name) override;
  Result<NewKey> add_key(std::string_view user) override;
  Result<void> remove_key(std::string_view user, std::uint32_t number) override;
  Result<ConsumerList> list_consumers(std::string_view name) override;
  // Moves every shard of the stream, or the chosen one, to `to.offset`.
  Result<std::vector<ConsumerOffset>> seek_consumers(const ConsumerSeek& seek,
                                                     const TailStart& to) override;
  Result<void> forget_consumers(std::string_view name) override;
  Result<std::string> set_log_level(std::string_view level) override;

 private:
  AppendAck store(Stream& stream, Record record, std::uint32_t shard);
  void reply_to_all();

  struct Notification {
    AppendListener* listener = nullptr;
    std::uint64_t tag = 0;
    Result<AppendAck> ack;
  };
  void tell(Notification next);
  std::deque<Notification> notifications_;
  std::deque<CopyableFunction<void()>> replies_;
  bool telling_ = false;
  std::uint64_t appends_ = 0;
  WallTime now_ = wall_time(1'700'000'000'000'000);
};

}  // namespace lignum::cli
