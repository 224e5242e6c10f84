#pragma once

// The client library: appends records to streams, reads and follows them, and manages streams.
//
// A Client owns one I/O thread, and every method may be called from any thread. Callbacks run on
// the I/O thread and must not block. The *_wait wrappers and Tail::next block the calling thread
// and must not be called from a callback. No function throws.
//
//     auto client = lignum::Client::connect({.endpoints = {"127.0.0.1:7400"}});
//     auto ack = (*client)->append_wait("app", {.value = lignum::to_bytes("hello"),
//                                               .level = lignum::Level::kInfo});
//
// An append has three outcomes: ok (synced on a majority of nodes), failed (the record is not in
// the log and never will be), or unknown (Errc::kUnknownOutcome: the deadline passed before a reply
// arrived). The library retries until ClientOptions::append_deadline and never duplicates a record.
//
// A stream is a named log and a shard is one of its ordered parts, like Kafka's topic and
// partition. A record's event time is set by its producer, and its append time by the leader that
// accepts it. A tail is a reader of one or more streams (see Tail). A user is a named account in
// the cluster, with permissions and quotas.
//
// The idempotent producer and its window of five batches follow KIP-98. The batch format is Kafka's
// record batch v2 (docs/internals/log_format.md). See docs/guides/client.md for a guide.

#include <chrono>
#include <cstdint>
#include <expected>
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
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"  // IWYU pragma: export
#include "storage/format/feature_level.h"
#include "storage/format/level.h"
#include "storage/query/count_types.h"  // IWYU pragma: export

namespace lignum {

// A named attribute of a record. Kafka clients see it as a header.
struct Field {
  std::string name;
  std::string value;
  // Kafka clients see a null header value instead of `value`, which is empty.
  bool null_value = false;
};

// A record to append.
struct Record {
  // Event time. Defaults to the time of the append() call.
  std::optional<TimeMs> time;
  // Records with the same key go to the same shard and keep their order. Records without a key go
  // to one shard, selected by the first producer ID that the cluster gave this client.
  std::optional<std::vector<std::byte>> key;
  std::vector<std::byte> value;
  // The log severity.
  std::optional<Level> level;
  // The field name "level" is reserved.
  std::vector<Field> fields;
  // A tombstone: Kafka clients see null instead of `value`, which is empty.
  bool null_value = false;
  // Overrides partitioning by key. The append fails with kNotFound if the shard does not exist.
  // Ignored by append_expecting().
  std::optional<ShardNumber> shard = std::nullopt;
  // Empty, or the ReadRecord::origin of a record that is being copied.
  std::string origin = {};
};

[[nodiscard]] std::vector<std::byte> to_bytes(std::string_view text);

// Like Record, but the caller owns the data, which must be valid until append_view returns.
struct BorrowedRecord {
  std::optional<TimeMs> time;
  std::optional<Bytes> key;
  Bytes value;
  std::optional<Level> level;
  std::span<const FieldView> fields;
  bool null_value = false;
  std::optional<ShardNumber> shard = std::nullopt;
  std::string_view origin = {};
};

// The position of an appended record.
struct AppendAck {
  StreamId stream;
  ShardNumber shard;
  Offset offset;
  WallTime append_time{};
};

// Identifies a record in its shard, by the members of the ReadRecord or AppendAck of the same
// names.
struct RecordPosition {
  Offset offset;
  WallTime append_time{};
};

// Receives the outcomes of append_view, with one or two calls for each batch. Owned by the caller;
// must outlive all its appends. Called on the client's thread.
class AppendListener {
 public:
  virtual ~AppendListener() = default;
  // Reports the outcome of the records with these tags, in the order of the append_view calls.
  // `first` is the acknowledgement for tags[0], and the other records follow at consecutive
  // offsets. An error applies to all of the records.
  virtual void on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) = 0;
};

struct ClientOptions {
  // Bootstrap addresses (host:port). They are dialed in order, 250 ms apart, until one responds.
  std::vector<std::string> endpoints = {"127.0.0.1:7400"};
  // A connection string, as printed by `logctl users add`. Any addresses in it replace `endpoints`.
  // Connections are encrypted, and only nodes of the cluster that it identifies are accepted.
  std::string login;
  // The cluster token (the file `token` in a data directory), as an alternative to `login`. It
  // grants all permissions.
  std::string token;
  // A file with a JSON Web Token of one of the cluster's providers, as another alternative. It is
  // read again for each connection, so the token may be replaced.
  std::string jwt_file{};
  // With `jwt_file`: the cluster's public keys, separated by commas, as in a connection string.
  std::string cluster_keys{};
  // Allows plaintext connections to other machines when neither `login` nor `token` is set. An
  // attacker on the network can then read, modify and drop records.
  bool insecure = false;
  // Identifies this client in the server's logs.
  std::string name = "lignum";
  std::chrono::milliseconds connect_timeout{5000};
  // Timeout for requests other than appends and long-polling reads. A tail without
  // TailOptions::follow fails if it receives nothing for this long.
  std::chrono::milliseconds request_timeout{10000};
  // An append that is not acknowledged within this time ends as failed or unknown.
  std::chrono::milliseconds append_deadline{30000};
  // After the first append that ends without an acknowledgement, the client sends no further
  // records and fails them with kCancelled. Each shard then holds a gap-free prefix of the records
  // sent to it.
  bool stop_at_failure = false;
  // If a shard no longer knows this producer's last batch, the next append fails (kOutOfSequence,
  // kUnknownProducer) instead of resetting the producer state. Either the shard has lost
  // acknowledged records, for example in a restore, or it has merely evicted the producer.
  bool stop_at_lost_session = false;
  // Keys keep their shards when a stream gets more, for as long as the client exists.
  bool keep_key_shards = false;
  // A batch is sent when it reaches `batch_bytes` or when `linger` has elapsed. With zero linger,
  // it is sent as soon as fewer than two batches are in flight for its shard, so a single append
  // goes out immediately and a burst accumulates into large batches.
  std::size_t batch_bytes = 256 << 10;
  Duration linger{};
  // If a Raft group has halted (stopped serving) because of corruption, keep retrying until the
  // deadline in case an operator repairs it. If false, appends to the group fail immediately with
  // kHalted.
  bool wait_while_halted = false;
  // Send requests only to `endpoints`, never to other nodes or to leaders named in replies. With a
  // single endpoint, every reply reflects that node's local state.
  bool only_endpoints = false;
  // If not empty, the host:port of a node to which the endpoints forward every request. Such
  // requests are not retried.
  std::string forward_to{};
  // Lets connect() succeed even if no node is reachable. Each request then waits for a connection
  // until its deadline.
  bool connect_later = false;
  // Maximum bytes of records awaiting an outcome. Above this limit, append() fails with kOverloaded
  // and append_wait() blocks.
  std::size_t buffer_bytes_max = std::size_t{64} << 20;
  // Compression of batches: none, gzip, snappy, lz4 or zstd.
  std::string compression = "none";
};

// The settings of a new stream. Unset members take the defaults of the cluster.
struct StreamOptions {
  std::optional<std::uint32_t> shards;
  std::optional<std::chrono::milliseconds> retention;  // negative: forever
  std::optional<std::int64_t> retention_bytes;         // -1: unlimited
  // Topic settings by name (docs/reference/kafka.md). They take precedence over the retention
  // above.
  std::map<std::string, std::string> config{};
  // The age from which records may be evicted, that is, deleted because a node is above its disk
  // limit (docs/operating/disk-limit.md). Negative: never, which is the default unless `for_logs`.
  std::optional<std::chrono::milliseconds> evict_after{};
  // Set by log inputs, which create streams by themselves. Without `evict_after` and `config`, a
  // new stream then gets the cluster's eviction policy for logs (streams.evict). This needs only
  // the write permission, and never conflicts with an existing stream.
  bool for_logs = false;
  // Makes the stream tiered, which cannot be undone: records of this age leave the disks, and are
  // read from the backup location (docs/operating/tiering.md). Negative: no further ones do, and
  // a stream that is not tiered stays so, whatever the defaults.
  std::optional<std::chrono::milliseconds> local_retention{};
  // Lets Loki, OTLP and Elasticsearch pushes avoid a shard that has lost its quorum, at the risk of
  // a duplicate (docs/concepts/streams.md). It has no effect on this library's appends.
  std::optional<bool> divert_pushes{};
};

// Unset settings are left unchanged.
struct StreamChanges {
  std::optional<std::chrono::milliseconds> retention;  // as in StreamOptions
  std::optional<std::int64_t> retention_bytes;
  std::optional<std::chrono::milliseconds> evict_after{};
  // The new number of shards. Shards can be added, but not removed (docs/internals/routing.md).
  std::optional<std::uint32_t> shards{};
  // The topic settings to change, as in StreamOptions. The others stay.
  std::map<std::string, std::string> config{};
  std::optional<std::chrono::milliseconds> local_retention{};
  std::optional<bool> divert_pushes{};
  // A lower limit that deletes records takes effect at once, and cannot be undone.
  bool now = false;
};

// A deletion that waits, and that Client::undo_stream() can cancel (docs/concepts/streams.md).
struct PendingChange {
  // It takes effect at this time, or somewhat later.
  WallTime due{};
  // The lower limits. Neither is set if the whole stream is deleted.
  std::optional<std::chrono::milliseconds> retention{};
  std::optional<std::uint64_t> retention_bytes{};
  // When they were set, the limits would have deleted about `records` of `all_records`. Unset if
  // that is unknown.
  std::optional<std::uint64_t> records{};
  std::uint64_t all_records = 0;
};

struct DeletionOptions {
  // Purge the stream at once, so that the deletion cannot be undone.
  bool now = false;
  // Only report what would happen.
  bool dry_run = false;
};

// A stream that is deleted, but not purged yet. Until then, it can be described, read, trimmed,
// erased, purged and returned under `name`, which is its former name, '~' and its ID.
struct DeletedStream {
  std::string name;
  WallTime purged_at{};
};

struct StreamDescription {
  StreamId id;
  std::string name;
  // The age limit, and the size limit of the whole stream. Unset: no limit.
  std::optional<std::chrono::milliseconds> retention;
  std::optional<std::uint64_t> retention_bytes;
  WallTime created{};
  // How far the compaction of a shard has come (docs/concepts/compaction.md).
  struct Compaction {
    // The first offset that is not compacted yet, and the size of the records from there on.
    Offset below;
    std::uint64_t dirty_bytes = 0;
    // The number of the shard's offsets that no longer have a record.
    std::uint64_t removed_records = 0;
    // When the last compaction ended. The epoch if none has.
    WallTime finished{};
    // Set while a compaction is in progress. It has copied the shard up to `running_offset`.
    std::optional<Offset> running_below;
    Offset running_offset;
  };
  // Where the records of a tiered stream are. The sizes are estimates, before compression.
  struct Tier {
    // The oldest records, which only the backup location has.
    std::uint64_t offloaded_records = 0;
    std::uint64_t offloaded_bytes = 0;
    // The newest records, which cannot be offloaded until a backup has copied them. They were all
    // appended after `unpublished_since`, which is unset if there are none.
    std::uint64_t unpublished_bytes = 0;
    std::optional<WallTime> unpublished_since{};
  };
  struct Shard {
    ShardNumber number;
    // The data group that stores the shard.
    GroupId group;
    // describe_stream and describe_sections set the fields below. list_streams does not, but
    // measure_streams adds some of them to its result. The shard retains the offsets [start, next).
    Offset start;
    Offset next;
    std::uint64_t bytes = 0;
    WallTime last_append{};
    // The number of idempotent producers that the shard remembers.
    std::uint32_t producers = 0;
    // A running hash over all records below `next`, in hexadecimal. Two nodes report the same value
    // only if they have the same records.
    std::string chain;
    // Set if the shard's state could not be read.
    std::optional<Error> unavailable;
    // The queried node has no replica of this shard, and no other node was queried
    // (ClientOptions::only_endpoints).
    bool elsewhere = false;
    // Set once the first compaction has begun.
    std::optional<Compaction> compaction{};
    // Set if the stream is tiered. `bytes` then counts only the records on the disks.
    std::optional<Tier> tier{};

    [[nodiscard]] std::uint64_t records() const {
      return next - start - (compaction ? compaction->removed_records : 0);
    }
  };
  std::vector<Shard> shards;
  // Set only by list_streams: the user has some permission on the stream, but not read permission.
  bool unreadable = false;
  // Set only by list_known_streams: the list may be out of date.
  bool unconfirmed = false;
  // The topic settings that Kafka clients have set, by name (docs/reference/kafka.md).
  std::map<std::string, std::string> config{};
  // As in StreamOptions. Unset: records are never evicted.
  std::optional<std::chrono::milliseconds> evict_after{};
  // True if a Kafka client has created the stream, or if it has topic settings.
  bool is_topic = false;
  // As in StreamOptions. Unset: the stream is not tiered.
  std::optional<std::chrono::milliseconds> local_retention{};
  bool divert_pushes = false;
  std::optional<PendingChange> pending{};
};

struct UndoneStream {
  StreamDescription stream;
  // False if only pending limits were canceled.
  bool was_deleted = false;
  // The stream that had taken the name, if any.
  std::optional<DeletedStream> replaced{};
};

// A range of requested records that a tail cannot return. `reason` is kTrimmed if they no longer
// exist, for example after retention or Client::trim(), and kCorrupt or kIo if the node cannot read
// them.
struct Gap {
  std::string stream;
  StreamId stream_id;
  ShardNumber shard;
  Offset from;  // first missing record
  Offset to;    // first existing record after them
  Errc reason = Errc::kTrimmed;
};

// The start position of a tail, which is a reader of one or more streams (see Tail).
struct TailStart {
  // kEarliest starts at the oldest retained record, and kLatest after the newest one. kLast starts
  // `count` records before the end. The other kinds use the field that names them.
  enum class Kind : std::uint8_t { kEarliest, kLatest, kTime, kLast, kOffset, kCursor };
  Kind kind = Kind::kLatest;
  WallTime time{};          // kTime: first record appended at or after
  std::uint64_t count = 0;  // kLast: this many records of the merged order (after the filter)
  Offset offset;            // kOffset: one shard only
  std::string cursor;       // kCursor: text from Tail::cursor()
  // kTime: start early enough to include every record whose event time is at or after `time`, even
  // if the producer's clock was ahead. Older records are also returned unless the query excludes
  // them.
  bool by_event_time = false;
};

// The work that one node has done for a search (docs/guides/cli.md, --stats).
struct SearchWork {
  NodeId node;
  std::uint64_t requests = 0;
  // A segment or a column block is skipped if the node did not have to read its records.
  std::uint64_t segments_read = 0;
  std::uint64_t segments_skipped = 0;
  std::uint64_t blocks_read = 0;
  std::uint64_t blocks_skipped = 0;
  std::uint64_t bytes_decompressed = 0;
  std::uint64_t rows_examined = 0;
  // Those of them that were read one by one from their batches.
  std::uint64_t rows_scanned = 0;
  // How often a row was rebuilt from all its columns. Each condition may do that once.
  std::uint64_t rows_rebuilt = 0;
  // Why a block could not be used. If it is empty, the scanned rows were not in columns.
  std::string scan_reason = {};
  // The CPU time of the search threads, and the time that the node took to reply.
  Duration cpu{};
  Duration elapsed{};
};

class MissingShards;

struct TailOptions {
  std::vector<std::string> streams;
  // Read only this shard. Requires a single stream.
  std::optional<ShardNumber> shard;
  TailStart start;
  // If true, wait indefinitely for new records. If false, stop at the end that each shard had when
  // the tail was opened.
  bool follow = false;
  // Return only records appended before this time.
  std::optional<WallTime> until;
  // Return only records with these levels, given as a union of level_bit() values. The nodes do not
  // send batches without such a record.
  std::uint32_t level_mask = 0xFFFFFFFFU;
  // Return only records for which this is true. Called by one thread at a time; must not block.
  std::function<bool(const ReadRecord&)> filter = {};
  // The same filter as a query (docs/query.md), pushed down to the nodes. They skip batches without
  // a match but return matching batches in full, so `filter` is still required.
  std::string query = {};
  // If set, the nodes count the records in groups, like SQL's GROUP BY, and next() returns Counts,
  // in any order. Records that a node cannot count are still returned as records, so the caller
  // must handle both (storage/query/count_aggregation.h). Requires `query` if `filter` is set. Not
  // supported with `follow` or kLast, and cursor() is meaningless.
  std::optional<CountBy> count = {};
  // If true, missing records are reported as a Gap and the tail continues. Otherwise it ends with
  // an error.
  bool skip_gaps = false;
  // If true, skip a stream that no longer exists, and the remainder of one that is deleted during
  // the read. Otherwise the tail fails with kNotFound. Useful if the caller has expanded a name
  // pattern into `streams`.
  bool skip_deleted = false;
  // Maximum bytes of batches buffered in memory.
  std::size_t buffer_bytes_max = std::size_t{16} << 20;
  // Called with the tail's approximate memory usage (shards, batches and counts) whenever it
  // changes. An error ends the tail. Runs under the same rules as `filter`, possibly after the tail
  // has been destroyed.
  std::function<Result<void>(std::size_t bytes)> on_memory = {};
  // Client::tail() blocks until it has found the start position, which with TailStart::kLast and a
  // query may take a search of all records. Meanwhile it calls this at least ten times a second, on
  // the caller's thread, and fails if this does.
  std::function<Result<void>()> while_opening = {};
  // A tail with TailStart::kTime begins at the oldest record that a shard still has. While it
  // opens, it calls this for each shard from which records at or after that time may have been
  // trimmed. `newest` is the append time of the last trimmed record, or only an upper bound if the
  // nodes do not know it. Runs under the same rules as `on_memory`.
  std::function<void(std::string_view stream, WallTime newest, bool is_exact)> on_trimmed = {};
  // A tail with TailStart::kLast chooses its records before it reads them. If some are deleted in
  // between, it returns fewer, and calls this once with the append time of the oldest missing one.
  // Called only from Tail::next(); must not use the tail.
  std::function<void(WallTime)> on_shortfall = {};
  // The caller needs no cursor, and accepts Counts that cover several shards and streams. A search
  // of many shards then costs one request per Raft group, in which the nodes leave out the shards
  // without a match. cursor() is meaningless.
  bool results_only = false;
  // Called for each reply to a search request, unless the node runs version 1.0. Runs under the
  // same rules as `on_memory`.
  std::function<void(const SearchWork&)> on_search = {};
  // With `query` and without `count`: pipeline or LogQL stages, whose rejected records the nodes
  // may skip.
  std::string filter_stages = {};
  // For `logctl follow`: the nodes may empty the records, except for the positions in the files
  // that have these names. The user then needs only the permission to write.
  std::vector<std::string> position_names = {};
  // For logctl and the HTTP APIs: lets a tail that does not follow leave out unavailable shards
  // (net/client/tail/missing_shards.h). cursor() is then meaningless.
  std::shared_ptr<MissingShards> missing_shards = nullptr;
};

// A merged reader over several streams. Records are ordered by (append time, stream, shard,
// offset), identically on every run and every replica (docs/ARCHITECTURE.md, the merged tail). Not
// thread-safe, except for stop().
class Tail {
 public:
  virtual ~Tail() = default;
  // The tail has reached its end, or stop() was called.
  struct End {};
  // No item arrived within `wait`, which makes this a good time to flush output. If the tail is
  // blocked, `stalled` gives the cause, such as kSkew (a node's clock is behind), kUnavailable or
  // kNotLeader. The tail resumes automatically once the cause clears.
  struct Idle {
    std::optional<Error> stalled;
  };
  using Item = std::variant<ReadRecord, Gap, Idle, End, Counts>;
  // Returns the next item. Blocks for at most `wait`. An error ends the tail. A tail that does not
  // follow ends with kTimeout if nothing arrives for ClientOptions::request_timeout.
  virtual Result<Item> next(std::chrono::milliseconds wait) = 0;
  // Returns the current position as one line of text without spaces. A tail started from it resumes
  // after the last record returned by next(). Until next() is called, this is the start position.
  [[nodiscard]] virtual std::string cursor() const = 0;
  // Like cursor(), but small enough for a URL and cheap to compute, however many shards are read.
  // Above 256 shards it is a position in append time, with weaker checks (docs/guides/client.md).
  [[nodiscard]] virtual std::string short_cursor() const { return cursor(); }
  // May be called from any thread. Makes next() return End soon.
  virtual void stop() = 0;
};

// A connection to a cluster: producer, reader and admin API in one object. Thread-safe.
class Client {
 public:
  using AppendCallback = std::function<void(Result<AppendAck>)>;

  // Connects to one of the endpoints; with connect_later, returns without waiting for the
  // connection. If no endpoint is reachable, fails with a kUnavailable error that lists the reason
  // for each.
  static Result<std::unique_ptr<Client>> connect(ClientOptions options);
  // Stops the client. Pending appends fail with kCancelled if they were not sent, and with
  // kUnknownOutcome otherwise; call flush() first to wait for them. If a rejected batch is being
  // retried, waits up to 1 s for that reply, so that the failure is definite. Open tails fail with
  // kCancelled. Must not be called from a callback.
  virtual ~Client() = default;

  // Queues one record for an existing stream. `done` is called exactly once, on the client's
  // thread. If this returns an error (kOverloaded, kTooLarge, kInvalidArgument), `done` is not
  // called.
  virtual Result<void> append(std::string_view stream, Record record, AppendCallback done) = 0;
  // Queues one record without allocating memory for it: the record is encoded into its batch before
  // the call returns. `listener` receives `tag` together with the other tags of the batch. Returns
  // the same errors as append(), in which case the listener is not called for this record.
  virtual Result<void> append_view(std::string_view stream, const BorrowedRecord& record,
                                   AppendListener& listener, std::uint64_t tag) = 0;
  // Appends one record and blocks until its outcome is known. Also blocks while the buffer is full.
  virtual Result<AppendAck> append_wait(std::string_view stream, Record record) = 0;
  // Appends the records as one batch to one shard, only if `expected` is the shard's next offset.
  // Otherwise fails with kOffsetMismatch. Returns the acknowledgement of the first record.
  virtual Result<AppendAck> append_expecting(std::string_view stream, ShardNumber shard,
                                             Offset expected, std::vector<Record> records) = 0;
  // Blocks until all earlier appends have completed.
  virtual void flush() = 0;
  // Like flush(), but blocks for at most `timeout`. Returns false if an append is still pending.
  virtual bool flush_for(std::chrono::milliseconds timeout) = 0;
  // Returns the last error of a pending append, which explains why appends are stalled. Returns
  // nullopt if no attempt has failed.
  virtual std::optional<Error> append_error() = 0;
  // Stops the client, like the destructor, and waits for all callbacks to return. Only the
  // destructor may be called afterwards.
  virtual void close() = 0;

  // Opens a tail. Blocks until its start position has been resolved.
  virtual Result<std::unique_ptr<Tail>> tail(TailOptions options) = 0;

  // Creates a stream. Fails with kInvalidArgument if the name is invalid.
  virtual Result<StreamDescription> create_stream(std::string_view name, StreamOptions options) = 0;
  // Returns all streams in bytewise name order. A stream that is created or deleted concurrently
  // may be omitted; every other stream is listed exactly once. Fails if no node can confirm its
  // list with a quorum of the metadata group.
  virtual Result<std::vector<StreamDescription>> list_streams() = 0;
  // Like list_streams(), but accepts a list that the nodes cannot confirm. That list is not empty,
  // and all of its streams have `unconfirmed` set.
  virtual Result<std::vector<StreamDescription>> list_known_streams() { return list_streams(); }
  virtual Result<StreamDescription> describe_stream(std::string_view name) = 0;
  // Fills in start, next, bytes and last_append (or `unavailable`) for every shard of `streams`,
  // which must come from list_streams(). Sends one request per 1,024 shards of a group.
  virtual void measure_streams(std::span<StreamDescription> streams) = 0;
  // Describes what a single node stores of a stream. Each section is listed as a separate shard,
  // under the internal shard number with which its group stores it (net/routing/shard_moves.h).
  virtual Result<StreamDescription> describe_sections(std::string_view name) = 0;
  // Deletes the records below `before` and returns the first retained offset. If `before` is beyond
  // the end of the shard, deletes nothing and fails with kOffsetOutOfRange.
  virtual Result<Offset> trim(std::string_view stream, ShardNumber shard, Offset before) = 0;
  // Erases records of one shard, given in any order: later reads skip them, and each node then
  // removes them from its disk (docs/operating/erasing.md). Needs the permission to manage the
  // stream. Fails with kOtherHistory if the shard was rolled back or recreated since the records
  // were read, and with kTooLarge if its group cannot track more erased records. After an error,
  // some of the records may be erased; the call is safe to repeat.
  virtual Result<void> erase(std::string_view stream, ShardNumber shard,
                             std::vector<RecordPosition> records) = 0;
  // Changes the settings. They take effect within a second, except for a lower limit that deletes
  // records; see StreamDescription::pending. Fails with kNotFound if the stream does not exist.
  virtual Result<StreamDescription> change_stream(std::string_view name, StreamChanges changes) = 0;
  // Deletes a stream, whose name is then free. Returns nothing if that cannot be undone.
  virtual Result<std::optional<DeletedStream>> request_deletion(std::string_view name,
                                                                DeletionOptions options) = 0;
  Result<void> delete_stream(std::string_view name) {
    const auto deleted = request_deletion(name, {});
    return deleted ? Result<void>() : std::unexpected(deleted.error());
  }
  // Like list_streams(), for the streams that are deleted but not purged yet.
  virtual Result<std::vector<StreamDescription>> list_deleted_streams() = 0;
  // Cancels the stream's pending limits or, if it has none, its deletion. If a new stream has taken
  // the name, fails with kAlreadyExists, or deletes that one if `replace`. Fails with kNotFound if
  // there is nothing to undo.
  virtual Result<UndoneStream> undo_stream(std::string_view name, bool replace) = 0;
  // Returns the status of the node that serves the request.
  virtual Result<NodeStat> stat() = 0;
  // Returns the nodes of the cluster, in the order in which they joined.
  virtual Result<std::vector<ClusterMember>> members() = 0;
  // Blocks until nodes or streams have been added, changed or removed since the epoch `known`, and
  // returns the new epoch. The epoch is the version of the routing table. If nothing changes,
  // returns the old epoch shortly before ClientOptions::request_timeout. Epoch(0) returns the
  // current epoch immediately. Leader changes do not advance the epoch.
  virtual Result<Epoch> wait_for_change(Epoch known) = 0;
  // Asks for an epoch that a quorum of the metadata group has confirmed, without blocking. Each
  // call of the returned function waits for at most the given time, and returns nothing if the
  // request is still running. Do not call it again after it has returned the result.
  using PendingEpoch = std::function<std::optional<Result<Epoch>>(std::chrono::milliseconds)>;
  virtual PendingEpoch request_confirmed_epoch() {
    return [this](std::chrono::milliseconds) { return std::optional(wait_for_change(Epoch(0))); };
  }
  // Removes a lost node from the cluster. Fails with kConflict if the node still responds.
  // Its replicas remain members of their groups until another node replaces them.
  virtual Result<void> remove_node(NodeId node) = 0;
  // Starts moving a node's replicas to other nodes and returns the moves; `dry_run` only plans
  // them. Fails with kInvalidArgument unless the number of remaining nodes is one, or three or
  // more. The drain is complete when the node's stat() lists only the metadata group.
  virtual Result<std::vector<ReplicaMove>> drain_node(NodeId node, bool dry_run) = 0;
  // Makes a drained node eligible for replicas again.
  virtual Result<void> undrain_node(NodeId node) = 0;
  // Cordons a node, or ends its cordon. A cordoned node keeps its replicas and votes, but hands its
  // groups to fitter leaders, which this call does not wait for. Fails with kNotFound if the node
  // is not a member, and with kUnsupported below feature level 2.
  virtual Result<void> set_cordoned(NodeId node, bool cordoned) = 0;
  // Adds data groups and returns the cluster's new total.
  virtual Result<std::uint32_t> add_groups(std::uint32_t count) = 0;
  // Raises the cluster's feature level, after which its nodes cannot go back to a version that
  // lacks it (docs/operating/upgrading.md). Does nothing if the level is as high already. Fails
  // with kConflict if a node does not support it, and at the deadline if one does not respond.
  virtual Result<void> finalize(FeatureLevel level) = 0;
  // Returns the load of every shard of a stream. If `stream` is empty, returns the shards with
  // recent appends in all streams on which the user has a permission.
  virtual Result<ShardLoads> shard_loads(std::string_view stream) = 0;
  // Moves a shard and blocks until it accepts appends in `group`. Fails with kUnknownOutcome if the
  // move is still pending at the deadline. Passing the shard's current group cancels a pending
  // move.
  virtual Result<ShardMoved> move_shard(std::string_view stream, ShardNumber shard,
                                        GroupId group) = 0;
  // Returns the status of the balancer, which moves shards between groups to even out load. If `on`
  // is set, first enables or disables rebalancing.
  virtual Result<Balance> balance(std::optional<bool> on) = 0;
  // Returns all users in bytewise name order.
  virtual Result<std::vector<User>> list_users() = 0;
  // Creates a user and returns its first key, the secret with which the user logs in. Fails with
  // kAlreadyExists if the name is taken.
  virtual Result<NewKey> add_user(const User& user) = 0;
  // Replaces a user's access rules and quotas.
  virtual Result<void> set_user(const User& user) = 0;
  virtual Result<void> remove_user(std::string_view name) = 0;
  // Creates another key for a user. remove_key() revokes a key by its number.
  virtual Result<NewKey> add_key(std::string_view user) = 0;
  virtual Result<void> remove_key(std::string_view user, std::uint32_t number) = 0;
  // Returns the consumer groups that the user may access, in bytewise name order. The list may be
  // partial. If `name` is not empty, returns only that consumer group, or an error such as
  // kNotFound.
  virtual Result<ConsumerList> list_consumers(std::string_view name) = 0;
  // Resets a consumer group's committed offsets and returns them, creating the consumer group if
  // necessary. `to` gives the new position; kLast applies to each shard separately. Fails with
  // kConflict if the consumer group has members.
  virtual Result<std::vector<ConsumerOffset>> seek_consumers(const ConsumerSeek& seek,
                                                             const TailStart& to) = 0;
  // Deletes a consumer group with its offsets. Fails with kConflict if it has members.
  virtual Result<void> forget_consumers(std::string_view name) = 0;
  // Sets the node's log level and returns the previous one.
  virtual Result<std::string> set_log_level(std::string_view level) = 0;
};

}  // namespace lignum
