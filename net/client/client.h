#pragma once

// The client library: appends records to streams, reads and follows them, and manages streams.
//
// A Client owns one thread that does all input and output; every method may be called from any
// thread. Callbacks run on that thread and must not block; the *_wait wrappers and Tail::next
// block the calling thread and must not be called from a callback. Nothing here throws.
//
//     auto client = lignum::Client::connect({.endpoints = {"127.0.0.1:7400"}});
//     auto ack = (*client)->append_wait("app", {.value = lignum::to_bytes("hello"),
//                                               .level = lignum::Level::kInfo});
//
// An append has three outcomes: ok (synced on a majority of nodes), failed (the record is not in
// the log and never will be), or unknown (Errc::kUnknownOutcome: the deadline passed before a reply
// came). The library retries until ClientOptions::append_deadline, and never duplicates a record.
//
// Sources: producer sessions and the window of five batches follow KIP-98; the batch format is
// Kafka's record batch v2 (docs/log_format.md). docs/client.md is the guide.

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "net/client/admin/admin_types.h"  // IWYU pragma: export
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/read_record.h"  // IWYU pragma: export
#include "storage/query/counts.h"        // IWYU pragma: export

namespace lignum {

struct Field {
  std::string name;
  std::string value;
  // Kafka clients see a null header value instead of `value`, which is empty.
  bool null_value = false;
};

// A record to append.
struct Record {
  // Event time. Empty: the time of append().
  std::optional<TimeMs> time;
  // Records with the same key are in the same shard and keep their order. Without a key, the
  // client's first producer id chooses the shard.
  std::optional<std::vector<std::byte>> key;
  std::vector<std::byte> value;
  std::optional<Level> level;
  // Names must not be "level".
  std::vector<Field> fields;
  // A tombstone: Kafka clients see null instead of `value`, which is empty.
  bool null_value = false;
  // Overrides the choice by key. The append fails with kNotFound if there is no such shard.
  // append_expecting() ignores it.
  std::optional<ShardNumber> shard = std::nullopt;
};

[[nodiscard]] std::vector<std::byte> to_bytes(std::string_view text);

// A record whose data the caller owns. The data must be valid until append_view returns.
struct BorrowedRecord {
  std::optional<TimeMs> time;
  std::optional<Bytes> key;
  Bytes value;
  std::optional<Level> level;
  std::span<const FieldView> fields;
  bool null_value = false;
  std::optional<ShardNumber> shard = std::nullopt;
};

// The position of an appended record.
struct AppendAck {
  StreamId stream;
  ShardNumber shard;
  Offset offset;
  TimeUs append_time = 0;
};

// Receives the outcomes of append_view, with one or two calls for each batch. Owned by the caller;
// must outlive all its appends. Called on the client's thread.
class AppendListener {
 public:
  virtual ~AppendListener() = default;
  // Reports the outcome of the records that were appended with these tags, in the order of
  // append_view. `first` is the acknowledgement of tags[0]; the record of tags[i] has the offset
  // first->offset + i.
  virtual void on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) = 0;
};

struct ClientOptions {
  // host:port, tried in turn.
  std::vector<std::string> endpoints = {"127.0.0.1:7400"};
  // A login line, as `logctl users add` prints it. Its addresses, if it has any, replace
  // `endpoints`. Connections are encrypted, and only nodes of the cluster that it names are
  // accepted.
  std::string login;
  // The cluster's token (the file `token` of a data directory), in place of a login: it allows
  // everything.
  std::string token;
  // Without login and token: connect to other machines, too. Nothing is encrypted then, and whoever
  // controls the network can read, change and drop records.
  bool insecure = false;
  std::string name = "lignum";
  std::chrono::milliseconds connect_timeout{5000};
  // Time limit of requests other than appends and waiting reads. A tail that does not follow ends
  // if nothing arrives for this long.
  std::chrono::milliseconds request_timeout{10000};
  // An append that is not acknowledged within this time ends as failed or unknown.
  std::chrono::milliseconds append_deadline{30000};
  // After the first append that ends without an acknowledgement, the client sends no further
  // records; they end with kCancelled. So each shard has a prefix of the records sent to it,
  // without holes.
  bool stop_at_failure = false;
  // If a shard no longer knows this producer's last batch, the next append fails (kOutOfSequence,
  // kUnknownProducer) instead of starting a new session. The shard may have lost acknowledged
  // records, for example in a restore, or may only have evicted the producer.
  bool stop_at_lost_session = false;
  // A batch is sent when it has this many bytes or when linger has passed. If linger is zero, it is
  // sent as soon as fewer than two batches of its shard are in flight. So a single append is sent
  // at once, and a burst collects into large batches.
  std::size_t batch_bytes = 256 << 10;
  std::chrono::microseconds linger{0};
  // Wait until the deadline for a group that has halted for damage, because somebody may repair it.
  // If false, its appends end with kHalted at once.
  bool wait_while_halted = false;
  // Ask only `endpoints`, never other nodes or leaders that replies name. With one endpoint, every
  // reply is what this node itself knows.
  bool only_endpoints = false;
  // host:port of a node to which the endpoints forward every request. Such requests are not
  // retried.
  std::string forward_to{};
  // connect() succeeds without a node. Each request then waits for one until its deadline.
  bool connect_later = false;
  // Limit for the bytes of records without an outcome. Above it append() fails with kOverloaded,
  // and append_wait() blocks.
  std::size_t buffer_bytes_max = std::size_t{64} << 20;
  // Compression of batches: none, gzip, snappy, lz4 or zstd.
  std::string compression = "none";
};

struct StreamOptions {
  std::optional<std::uint32_t> shards;
  std::optional<std::chrono::milliseconds> retention;  // negative: for ever
  std::optional<std::int64_t> retention_bytes;         // -1: unlimited
  // Topic settings by name (docs/kafka.md). They take precedence over the retention above.
  std::map<std::string, std::string> config{};
};

// Settings that are absent stay as they are. The number of shards cannot change.
struct StreamChanges {
  std::optional<std::chrono::milliseconds> retention;  // as in StreamOptions
  std::optional<std::int64_t> retention_bytes;
};

struct StreamDescription {
  StreamId id;
  std::string name;
  std::optional<std::chrono::milliseconds> retention;
  std::optional<std::uint64_t> retention_bytes;
  TimeUs created = 0;
  struct Shard {
    ShardNumber number;
    GroupId group;
    // Set only by describe_stream and describe_sections; some also by measure_streams.
    Offset start;
    Offset next;
    std::uint64_t bytes = 0;
    TimeUs last_append = 0;
    std::uint32_t producers = 0;
    // The chain value over all records below `next`, hexadecimal: equal on two nodes only if these
    // records are equal.
    std::string chain;
    std::optional<Error> unavailable;
    // The node that was asked has no replica of this shard, and no other node was asked
    // (ClientOptions::only_endpoints).
    bool elsewhere = false;
  };
  std::vector<Shard> shards;
  // Set only by list_streams: this user has some right on the stream, but may not read it.
  bool unreadable = false;
  // Set only by list_streams: the node could not confirm that its list is current.
  bool unconfirmed = false;
  // The topic settings that Kafka clients have set, by name (docs/kafka.md).
  std::map<std::string, std::string> config{};
};

// Requested records that no longer exist (kTrimmed), or that the node cannot read (kCorrupt, kIo).
struct Gap {
  std::string stream;
  StreamId stream_id;
  ShardNumber shard;
  Offset from;  // first missing record
  Offset to;    // first existing record after them
  Errc reason = Errc::kTrimmed;
};

// The start position of a tail.
struct TailStart {
  enum class Kind : std::uint8_t { kEarliest, kLatest, kTime, kLast, kOffset, kCursor };
  Kind kind = Kind::kLatest;
  TimeUs time = 0;          // kTime: first record appended at or after
  std::uint64_t count = 0;  // kLast: this many records of the merged order (after the filter)
  Offset offset;            // kOffset: one shard only
  std::string cursor;       // kCursor: text from Tail::cursor()
  // kTime: start early enough for every record whose own timestamp is at or after `time`, even if
  // its writer's clock was ahead. Older records are returned too, unless the query excludes them.
  bool by_event_time = false;
};

struct TailOptions {
  std::vector<std::string> streams;
  // Only this shard of the (single) stream.
  std::optional<ShardNumber> shard;
  TailStart start;
  // True: wait for new records for ever. False: end at the watermarks found at the start.
  bool follow = false;
  // Return only records appended before this time.
  std::optional<TimeUs> until;
  // Return only records with these levels. The server skips whole batches.
  std::uint32_t level_mask = 0xFFFFFFFFU;
  // Return only records for which this is true. Called by one thread at a time; must not block.
  std::function<bool(const ReadRecord&)> filter = {};
  // The same filter as a query (docs/query.md), for the nodes. They skip batches without a match,
  // but batches with one arrive whole, and old nodes skip none: `filter` is needed as well.
  std::string query = {};
  // Have the nodes count the records: next() returns Counts, in any order. Records that a node
  // cannot count still come as records, so handle both (storage/query/counting.h). Needs `query` if
  // there is a `filter`; not for tails that follow or start with kLast. cursor() is of no use then.
  std::optional<CountBy> count = {};
  // Return missing records as a Gap and continue. Otherwise the tail ends with an error.
  bool skip_gaps = false;
  // For streams that a pattern has selected: leave out a stream that does not exist any more, and
  // the rest of one that is deleted while it is read. Otherwise the tail ends with kNotFound.
  bool skip_deleted = false;
  // Limit for the bytes of batches in memory.
  std::size_t buffer_bytes_max = std::size_t{16} << 20;
  // Is told the approximate memory of the tail when that changes: its shards, batches and counts.
  // An error ends the tail. Called as `filter` is, possibly after the tail was destroyed.
  std::function<Result<void>(std::size_t bytes)> on_memory = {};
};

// Reads several streams as one. Records are ordered by (append time, stream, shard, offset); the
// order is the same on every run and every replica (docs/ARCHITECTURE.md, the merged tail). Used by
// one thread.
class Tail {
 public:
  virtual ~Tail() = default;
  struct End {};
  // No item arrived within `wait`, so this is a good moment to flush output. If a problem holds the
  // tail up, `stalled` names it: kSkew (a node's clock is behind), kUnavailable, kNotLeader ... The
  // tail continues by itself after the problem.
  struct Idle {
    std::optional<Error> stalled;
  };
  using Item = std::variant<ReadRecord, Gap, Idle, End, Counts>;
  // Returns the next item. Blocks for at most `wait`. An error ends the tail. A tail that does not
  // follow ends with kTimeout if nothing arrives for ClientOptions::request_timeout.
  virtual Result<Item> next(std::chrono::milliseconds wait) = 0;
  // Returns a position as text. A tail that starts with it resumes after the last record that
  // next() returned. One line without spaces.
  [[nodiscard]] virtual std::string cursor() const = 0;
  // Like cursor(), but small enough for a URL and cheap to compute, however many shards are read.
  // Above 256 shards it is a position in append time, with weaker checks (docs/client.md).
  [[nodiscard]] virtual std::string short_cursor() const { return cursor(); }
  // May be called from any thread. Makes next() return End soon.
  virtual void stop() = 0;
};

class Client {
 public:
  using AppendCallback = std::function<void(Result<AppendAck>)>;

  // Connects to one of the endpoints. With connect_later it does not wait for that. kUnavailable
  // names each endpoint and its error.
  static Result<std::unique_ptr<Client>> connect(ClientOptions options);
  // Stops at once. Appends without an outcome end with kCancelled if they were not sent, otherwise
  // with kUnknownOutcome; call flush() first to wait for them. Open tails end with kCancelled. Must
  // not be called from a callback.
  virtual ~Client() = default;

  // Queues one record for an existing stream. `done` is called exactly once, on the client's
  // thread. If this returns an error (kOverloaded, kTooLarge, kInvalidArgument), `done` is not
  // called.
  virtual Result<void> append(std::string_view stream, Record record, AppendCallback done) = 0;
  // Queues one record without allocating memory for it: the record is encoded into its batch before
  // this returns. `listener` gets `tag` together with the other records of the batch. Errors as
  // append(); the listener is then not called for this record.
  virtual Result<void> append_view(std::string_view stream, const BorrowedRecord& record,
                                   AppendListener& listener, std::uint64_t tag) = 0;
  // Appends one record and blocks until its outcome. Also blocks while the buffer is full.
  virtual Result<AppendAck> append_wait(std::string_view stream, Record record) = 0;
  // Appends the records as one batch to one shard, only if `expected` is the shard's next offset.
  // Otherwise fails with kOffsetMismatch. Returns the acknowledgement of the first record.
  virtual Result<AppendAck> append_expecting(std::string_view stream, ShardNumber shard,
                                             Offset expected, std::vector<Record> records) = 0;
  // Blocks until all appends made so far have their outcomes.
  virtual void flush() = 0;
  // The same, but blocks for at most `patience`; false if some append has no outcome yet.
  virtual bool flush_for(std::chrono::milliseconds timeout) = 0;
  // Returns why appends wait: the last error of an append without an outcome. Empty if no attempt
  // has failed.
  virtual std::optional<Error> append_error() = 0;
  // Stops at once, like the destructor. All callbacks have returned when it returns. After it, only
  // the destructor may be called.
  virtual void close() = 0;

  virtual Result<std::unique_ptr<Tail>> tail(TailOptions options) = 0;

  // kInvalidArgument for an invalid name.
  virtual Result<StreamDescription> create_stream(std::string_view name, StreamOptions options) = 0;
  // Returns all streams, ordered by the bytes of their names. A stream that is created or deleted
  // meanwhile may be missing; every other one is listed once.
  virtual Result<std::vector<StreamDescription>> list_streams() = 0;
  virtual Result<StreamDescription> describe_stream(std::string_view name) = 0;
  // Sets start, next, bytes and last_append, or else `unavailable`, in every shard of `streams`,
  // which come from list_streams(). Takes one request for each 1,024 shards of a group.
  virtual void measure_streams(std::span<StreamDescription> streams) = 0;
  // What one node has of a stream. Each section of a moved shard is listed like a shard of its own,
  // under its stored number (net/routing/sections.h).
  virtual Result<StreamDescription> describe_sections(std::string_view name) = 0;
  // Deletes the records below `before` and returns the first offset kept. If `before` is above the
  // end of the shard, deletes nothing and fails with kOffsetOutOfRange.
  virtual Result<Offset> trim(std::string_view stream, ShardNumber shard, Offset before) = 0;
  // Changes the retention. It takes effect within a second. kNotFound if the stream does not exist.
  virtual Result<StreamDescription> change_stream(std::string_view name, StreamChanges changes) = 0;
  virtual Result<void> delete_stream(std::string_view name) = 0;
  virtual Result<NodeStat> stat() = 0;
  // Returns the nodes of the cluster, in the order in which they joined.
  virtual Result<std::vector<ClusterMember>> members() = 0;
  // Blocks until nodes or streams have been added, changed or removed since `known`, and returns
  // the new epoch. If nothing changes, returns the old one shortly before
  // ClientOptions::request_timeout. Epoch(0) gets the present one at once. Leaders change without
  // it.
  virtual Result<Epoch> wait_for_change(Epoch known) = 0;
  // Removes a lost node from the cluster. kInvalidArgument if the node still responds. Its replicas
  // remain members of their groups until another node replaces them.
  virtual Result<void> remove_node(NodeId node) = 0;
  // Has the replicas of a node moved to other nodes, and returns the moves; with `dry_run` nothing
  // is changed. kInvalidArgument unless three other nodes remain, or exactly one. They have moved
  // when stat() of the node names group 0 only.
  virtual Result<std::vector<ReplicaMove>> drain_node(NodeId node, bool dry_run) = 0;
  // Lets a node have replicas again.
  virtual Result<void> undrain_node(NodeId node) = 0;
  // Adds data groups. Returns their number in the cluster.
  virtual Result<std::uint32_t> add_groups(std::uint32_t count) = 0;
  // Returns all shards of a stream. Without a name: those that had appends, of all streams that
  // this user has a right to.
  virtual Result<ShardLoads> shard_loads(std::string_view stream) = 0;
  // Returns when the shard continues in `group`. kUnknownOutcome if the move is still planned at
  // the deadline; naming the present group of the shard withdraws it.
  virtual Result<ShardMoved> move_shard(std::string_view stream, ShardNumber shard,
                                        GroupId group) = 0;
  // With `on`, switches it on or off first.
  virtual Result<Balance> balance(std::optional<bool> on) = 0;
  // The users of the cluster, ordered by the bytes of their names.
  virtual Result<std::vector<User>> list_users() = 0;
  // kAlreadyExists if there is a user of that name.
  virtual Result<NewKey> add_user(const User& user) = 0;
  // Replaces the rules and rates of a user.
  virtual Result<void> set_user(const User& user) = 0;
  virtual Result<void> remove_user(std::string_view name) = 0;
  virtual Result<NewKey> add_key(std::string_view user) = 0;
  virtual Result<void> remove_key(std::string_view user, std::uint32_t number) = 0;
  // Returns the consumer groups that this user has a right to, ordered by the bytes of their names.
  // The list may be partial. With a name: only that one, or an error such as kNotFound.
  virtual Result<ConsumerList> list_consumers(std::string_view name) = 0;
  // Sets the offsets from which a consumer group continues, and returns them. Creates the group if
  // necessary. kLast counts in each shard. kInvalidArgument if the group has members.
  virtual Result<std::vector<ConsumerOffset>> seek_consumers(const ConsumerSeek& seek,
                                                             const TailStart& to) = 0;
  // Deletes a consumer group with its offsets. kInvalidArgument if it has members.
  virtual Result<void> forget_consumers(std::string_view name) = 0;
  // Returns the previous level.
  virtual Result<std::string> set_log_level(std::string_view level) = 0;
};

}  // namespace lignum
