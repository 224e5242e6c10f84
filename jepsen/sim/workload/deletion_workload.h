#pragma once

// The workload of the cluster simulator that checks stream deletion, size-based retention and
// erasing.

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/world.h"
#include "net/client/client.h"
#include "net/wire/call.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/offset_set.h"

namespace lignum::jepsen {

// The records that a Kafka consumer has received for a range of offsets.
struct FetchedRecords {
  std::string stream;
  ShardNumber shard;
  OffsetRange offsets;
  // Without the placeholders of erased records.
  std::map<Offset, Value> records;
};

// Uses a stream whose records disappear during the run: it is deleted and created again, its size
// is limited, or records are erased.
//
// Owned by a Workload; uses the client of its first user. Nothing else uses the stream, and the
// operations on it (steps) run one after the other, so this class can track what the stream must
// contain. The steps are checked here and are not added to the history of client operations that is
// checked at the end of the run. A deletion with an unknown outcome may take effect at any later
// time, so the next stream then gets another name.
class DeletionWorkload {
 public:
  // kRecreated: the stream is deleted and created again. kRetained: the stream has a size limit.
  // kErased: records of the stream are erased. kUndone: the stream is deleted or given a tiny limit
  // by mistake, which is then undone, so it must never lose a record. kExpired: like kRecreated,
  // but the deletions wait for a short undo window, which no other kind may share.
  enum class Kind : std::uint8_t { kRecreated, kRetained, kErased, kUndone, kExpired };
  // The world must outlive this object. `client` returns the client to use. It is called for every
  // step, because a killed client is replaced.
  DeletionWorkload(World& world, Kind kind, CopyableFunction<SimClient&()> client);

  // Runs steps until quiet().
  void begin();
  void quiet() { running_ = false; }
  // The client was killed: open requests get no reply.
  void client_lost();
  // All faults have ended: retention must now delete everything above the limit.
  void settle();
  // True if no step is running and the check that settle() started, if any, has ended.
  [[nodiscard]] bool idle() const { return !busy_ && !settle_by_; }
  // Streams whose deletion was acknowledged. No shard of them may exist at the end.
  [[nodiscard]] const std::set<StreamId>& deleted() const { return deleted_; }
  // True if the bytes of a file contain a record whose erasure was acknowledged.
  [[nodiscard]] bool has_erased_record(Bytes file) const;
  // Checks the records if they are of this workload's stream, unless that is a recreated one.
  void verify_fetched(const FetchedRecords& fetched);
  // True for the names of the streams that are deleted during the run.
  [[nodiscard]] static bool is_recreated(std::string_view stream);

 private:
  using Use = CopyableFunction<void(const net::CallResult&)>;

  void later();
  void step();
  // Starts a step and returns its number.
  std::uint64_t start();
  // Ends a step. Returns false if it was abandoned.
  bool ended(std::uint64_t step);
  void call(net::Call call, Use use);
  [[nodiscard]] std::string name() const;
  void take_another_name();

  void create();
  void on_created(const net::CallResult& result);
  void remove();
  void on_removed(StreamId id, const net::CallResult& result);
  void shorten_undo_window();
  void make_mistake();
  void undo();
  void verify_kept();
  // Follows the stream until it is deleted or the client is killed.
  void follow();
  void on_tail_update(SimTail& tail);
  void append();
  void on_acked(Value value, const AppendAck& ack);
  void erase();
  void read(ShardNumber shard);
  void read_from(ShardNumber shard, Offset from);
  void on_read(ShardNumber shard, Offset from, const net::CallResult& result);
  void measure();
  void on_measured(ShardNumber shard, const net::CallResult& result);
  void verify_bounds(ShardNumber shard, Offset start, Offset next);
  void verify_records(ShardNumber shard, Offset from, const net::CallResult& result);
  void violation(const std::string& what);

  World& world_;
  const Kind kind_;
  const CopyableFunction<SimClient&()> client_;
  Random random_;
  // Decides whether a new stream is followed by a tail.
  Random follows_;
  // The client number in the values of its records. No client in the history has it.
  const std::uint32_t writer_;
  std::uint32_t shards_;
  // Size limit of the stream.
  std::optional<std::uint64_t> limit_;

  bool running_ = false;
  bool busy_ = false;
  bool removing_ = false;
  bool has_short_window_ = false;
  // kUndone: a mistake may be in effect. And whether a mistake or an undo has had an unknown
  // outcome, so that it can take effect at any time.
  bool is_mistaken_ = false;
  bool is_unsure_ = false;
  std::uint64_t step_ = 0;
  std::optional<MonotonicTime> settle_by_;
  std::uint32_t names_ = 0;
  std::optional<StreamId> id_;
  std::set<StreamId> deleted_;
  std::uint64_t sequence_ = 0;
  // For the current stream: the first sequence number, and the acknowledged records.
  std::uint64_t first_ = 0;
  std::map<ShardNumber, std::map<Offset, Value>> acked_;
  // The append times of the acknowledged records. An erased record leaves this map and acked_ when
  // the request is sent, and enters erased_ when the request is acknowledged.
  std::map<Value, WallTime> append_times_;
  std::set<Value> erased_;
  struct Size {
    // The size of the local records.
    std::uint64_t bytes = 0;
    std::uint64_t offloaded_records = 0;
    bool deleted = false;
  };
  // The sizes of the shards that have been measured so far, after all faults have ended.
  std::vector<Size> sizes_;
  // Shards of a new stream that were not read yet.
  std::uint32_t unread_ = 0;
};

}  // namespace lignum::jepsen
