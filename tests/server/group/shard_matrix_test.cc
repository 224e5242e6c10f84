// Records how a node answers each kind of request for a shard in each condition, and checks that a
// bulk request either declines the shard or agrees with the single request.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "storage/format/feature_level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_reader.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/group/eviction_fixture.h"
#include "tests/server/group/lost_quorum_fixture.h"
#include "tests/server/manual_tier.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::shard_matrix_test {
namespace {

// The shard has six records, each in a batch of its own. Most conditions affect the first three, so
// every request is sent for an offset among those (1), for a later one (4), and for the end (6).
//
//   read     reads from the offset to the end
//   search   searches from there for the records with odd offsets
//   time     looks up the append time of the offset
//   scan     looks up that time, and searches from the result
//   offset   looks up the first retained offset from there on
//   backup   reads the groups' batches from that time on; "c" is a batch of the compacted log
//   erase    erases the record at the offset
//   trim     trims the records before the offset
//   append   appends on the condition that the offset is the end
//
// A cell has the offsets in the replies, "-" if there are none, or the error (see name_of()). The
// first four columns have a bulk form. It serves the cells with a "*", and declines the others.
constexpr std::string_view kMatrix = R"(
condition  at  read    search  time    scan    offset  backup  erase   trim    append
plain      1   12345*  135*    1*      135*    1       12345   ok      1       differs
           4   45*     5*      4*      5*      4       45      ok      4       differs
           6   -*      -*      -*      -*      -       -       beyond  6       6
trimmed    1   trimmed trimmed 3*      35*     3       345     ok      3       differs
           4   45*     5*      4*      5*      4       45      ok      4       differs
           6   -*      -*      -*      -*      -       -       beyond  6       6
erased     1   2345*   35*     1*      35*     1       12345   ok      1       differs
           4   45*     5*      4*      5*      4       45      ok      4       differs
           6   -*      -*      -*      -*      -       -       beyond  6       6
compacted  1   2345    35      0       35      1       345c    invalid invalid differs
           4   45      5       4*      5       4       45      invalid invalid differs
           6   -*      -*      -*      -*      -       -       invalid invalid 6
offloaded  1   12345   135*    1       135     1       12345   ok      1       differs
           4   45*     5*      4*      5*      4       45      ok      4       differs
           6   -*      -*      -*      -*      -       -       beyond  6       6
moved      1   12345   135     1       135     1       12345   ok      1       differs
           4   45*     5*      4       5       4       45      ok      4       differs
           6   -*      -*      -       -       -       -       beyond  6       6
freed      1   retry   retry   leader  leader  1       345     leader  leader  leader
           4   45*     5*      4*      5*      4       45      leader  leader  leader
           6   -*      -*      -*      -*      -       -       leader  leader  leader
reopened   1   dropped dropped dropped dropped dropped dropped dropped 1       dropped
           4   dropped dropped dropped dropped dropped dropped dropped 4       dropped
           6   dropped dropped dropped dropped dropped -       beyond  6       dropped
dropped    1   dropped dropped dropped dropped dropped -       dropped dropped dropped
           4   dropped dropped dropped dropped dropped -       dropped dropped dropped
           6   dropped dropped dropped dropped dropped -       dropped dropped dropped
)";

constexpr std::uint64_t kMatrixRecords = 6;

// Returns a short name for the reply's error, or nothing if the request has succeeded.
std::optional<std::string> name_of(const ServiceReply& reply) {
  static const std::map<Errc, std::string> kShort = {{Errc::kInvalidArgument, "invalid"},
                                                     {Errc::kOffsetOutOfRange, "beyond"},
                                                     {Errc::kOffsetMismatch, "differs"},
                                                     {Errc::kNotLeader, "leader"},
                                                     {Errc::kUnavailable, "retry"}};
  if (!reply.response.has_failure()) return std::nullopt;
  if (reply.response.failure().message().contains("delete it again")) return "dropped";
  const Errc code = code_of(reply);
  return kShort.contains(code) ? kShort.at(code) : std::string(errc_name(code));
}

// Writes the records of shard 0 of a stream, and then computes its rows of the matrix.
class ShardProbe {
 public:
  ShardProbe(SimCluster& cluster, std::uint64_t stream) : cluster_(cluster), stream_(stream) {}

  // Appends the records up to offset `end`. They all have the same key.
  void fill_to(std::uint64_t end) {
    for (; written_ < end; ++written_) {
      const auto reply = cluster_.call(cluster_.leader(group()).value_or(0),
                                       append_request(stream_, 0), batch_of(written_));
      ASSERT_TRUE(reply && reply->response.has_append());
      times_.at(written_) = reply->response.append().append_time_us();
      times_.back() = times_.at(written_) + 1;
    }
  }

  // Sends all requests to `node`, one column after the other. The last three change the shard.
  void expect_rows(std::string_view condition, InternalClients& clients, std::size_t node) {
    call_ = std::bind_front(&InternalClients::call, &clients, node);
    std::map<std::uint64_t, std::string> rows;
    for (const auto column : {&ShardProbe::read, &ShardProbe::search, &ShardProbe::time,
                              &ShardProbe::scan, &ShardProbe::offset, &ShardProbe::backup,
                              &ShardProbe::erase, &ShardProbe::trim, &ShardProbe::append}) {
      for (const std::uint64_t at : {1U, 4U, 6U}) {
        SCOPED_TRACE(fmt::format("{} at {}, after the cells '{}'", condition, at, rows[at]));
        served_in_bulk_ = false;
        const std::string cell = std::invoke(column, this, at);
        rows[at] += fmt::format("{:8}", (cell.empty() ? "-" : cell) + (served_in_bulk_ ? "*" : ""));
      }
    }
    std::string found;
    for (const auto& [at, row] : rows) {
      found += fmt::format("\n{:11}{:<4}{}", found.empty() ? condition : "", at,
                           row.substr(0, row.find_last_not_of(' ') + 1));
    }
    EXPECT_TRUE(kMatrix.contains(found + '\n')) << "the matrix lacks these rows:" << found;
  }

 private:
  static std::string value_of(std::uint64_t offset) {
    return fmt::format("{} {}", offset % 2 == 1 ? "odd" : "even", offset);
  }
  static std::vector<std::byte> batch_of(std::uint64_t offset) {
    const std::string value = value_of(offset);
    return make_keyed_batch(std::as_bytes(std::span("key")), std::as_bytes(std::span(value)));
  }
  // Returns the offsets of the records in a reply, with "?" for a record that is not ours.
  static std::string records_in(const ServiceReply& reply) {
    std::string offsets;
    for (const Payload& batch : reply.payload) {
      auto reader = BatchReader::open(batch.bytes());
      while (const RecordView* const record = reader.value().next().value()) {
        const std::string value = value_of(record->offset.value());
        const bool is_ours =
            std::ranges::equal(record->value.value_or(Bytes()), std::as_bytes(std::span(value)));
        offsets += is_ours ? std::to_string(record->offset.value()) : "?";
      }
    }
    return offsets;
  }
  // The group of the shard's newest section.
  GroupId group() {
    const auto table =
        cluster_.node(cluster_.leader(kMetaGroup).value_or(0)).host().router().table();
    return table->find(StreamId(stream_))->shards.at(0);
  }
  ServiceReply call(const wire::Request& request) { return call_(request, {}); }

  // ---- The columns.
  std::string read(std::uint64_t at) { return read_in_both_forms(read_from(at, "")); }
  std::string search(std::uint64_t at) { return read_in_both_forms(read_from(at, "odd")); }
  std::string time(std::uint64_t at) {
    const ServiceReply single = call(lookup_of_time(at));
    wire::Request request = bulk_request();
    request.mutable_bulk()->add_shards()->set_stream(stream_);
    request.mutable_bulk()->mutable_offsets()->set_at_us(times_.at(at));
    const ServiceReply bulk = call(request);
    if (const auto result = served_by(bulk)) expect_same_offsets(result->offsets(), single);
    return offset_in(single);
  }
  std::string scan(std::uint64_t at) {
    wire::Request lookup = lookup_of_time(at);
    lookup.mutable_offsets()->set_linearizable(true);
    const ServiceReply found = call(lookup);
    const wire::OffsetsReply& offsets = found.response.offsets();
    const wire::Request rest =
        read_from(offsets.has_offset() ? offsets.offset() : offsets.watermark(), "odd");
    const ServiceReply single = name_of(found) ? found : call(rest);

    wire::Request request = bulk_request();
    *request.mutable_bulk()->mutable_read() = rest.read();
    wire::BulkScan& wanted = *request.mutable_bulk()->mutable_scan();
    wanted.add_streams(stream_);
    wanted.add_shards(0);
    wanted.set_at_us(times_.at(at));
    const ServiceReply bulk = call(request);
    if (const auto result = served_by(bulk)) {
      if (result->has_scan_offsets()) expect_same_offsets(result->scan_offsets(), found);
      expect_same_read(*result, bulk, single);
    }
    return read_to_end(rest, single);
  }
  std::string offset(std::uint64_t at) {
    wire::Request request = offsets_request(stream_);
    request.mutable_offsets()->set_from_offset(at);
    return offset_in(call(request));
  }
  std::string backup(std::uint64_t at) {
    std::string found;
    for (std::uint32_t id = 1; id <= cluster_.cell(0).groups; ++id) {
      wire::Request request;
      request.mutable_read_group()->set_group(id);
      const std::int64_t until = call(request).response.read_group().closed_time_us();
      wire::GroupBatchRange& range = *request.mutable_read_group()->mutable_batches();
      range.set_after_us(times_.at(at) - 1);
      range.set_until_us(until);
      range.set_with_offloaded(true);
      while (range.after_us() < until) {
        const ServiceReply reply = call(request);
        if (const auto error = name_of(reply)) return *error;
        for (const wire::GroupBatch& batch : reply.response.read_group().batches()) {
          const ShardKey key{.stream = StreamId(batch.stream()),
                             .shard = ShardNumber(batch.shard())};
          if (batch.stream() != stream_) continue;
          found += net::is_compacted_log(key) ? "c" : std::to_string(batch.base_offset());
        }
        range.set_after_us(reply.response.read_group().next_after_us());
      }
    }
    std::ranges::sort(found);
    return found;
  }
  std::string erase(std::uint64_t at) {
    return name_of(call(erase_request(stream_, at, 1))).value_or("ok");
  }
  std::string trim(std::uint64_t at) {
    const ServiceReply reply = call(trim_request(stream_, 0, at));
    return name_of(reply).value_or(std::to_string(reply.response.trim().start_offset()));
  }
  std::string append(std::uint64_t at) {
    wire::Request request = append_request(stream_, 0);
    request.mutable_append()->set_expected_offset(at);
    const ServiceReply reply = call_(request, batch_of(at));
    return name_of(reply).value_or(std::to_string(reply.response.append().base_offset()));
  }

  // ---- Single requests.
  [[nodiscard]] wire::Request lookup_of_time(std::uint64_t at) const {
    wire::Request request = offsets_request(stream_);
    request.mutable_offsets()->set_at_us(times_.at(at));
    return request;
  }
  static std::string offset_in(const ServiceReply& reply) {
    const wire::OffsetsReply& offsets = reply.response.offsets();
    return name_of(reply).value_or(offsets.has_offset() ? std::to_string(offsets.offset()) : "");
  }
  // Like a cursor, the request has the append time of the preceding record.
  [[nodiscard]] wire::Request read_from(std::uint64_t at, const std::string& query) const {
    wire::Request request = read_request(stream_, 0, at);
    request.mutable_read()->set_query(query);
    if (at > 0) request.mutable_read()->set_after_us(times_.at(at - 1));
    return request;
  }
  // Returns the records in `reply`, which answers `request`, and in the replies that follow it.
  std::string read_to_end(wire::Request request, const ServiceReply& reply) {
    if (const auto error = name_of(reply)) return *error;
    const wire::ReadReply& read = reply.response.read();
    if (read.next_offset() == kMatrixRecords) return records_in(reply);
    if (read.next_offset() <= request.read().from_offset()) return "stuck";
    request.mutable_read()->set_from_offset(read.next_offset());
    request.mutable_read()->set_after_us(read.next_after_us());
    return records_in(reply) + read_to_end(request, call(request));
  }

  // ---- Bulk requests.
  wire::Request bulk_request() {
    wire::Request request;
    request.mutable_bulk()->set_group(group().value());
    request.mutable_bulk()->set_bytes_max(1 << 20);
    return request;
  }
  // Returns the result for the shard, or nothing if it was declined.
  std::optional<wire::BulkResult> served_by(const ServiceReply& bulk) {
    EXPECT_EQ(bulk.response.failure().message(), "");
    wire::BulkResult result;
    // A scan omits a shard in which it has found nothing.
    if (bulk.response.bulk().scanned()) result.set_unchanged(true);
    if (bulk.response.bulk().results_size() > 0) result = bulk.response.bulk().results(0);
    served_in_bulk_ = result.outcome_case() != wire::BulkResult::OUTCOME_NOT_SET;
    return served_in_bulk_ ? std::optional(result) : std::nullopt;
  }
  std::string read_in_both_forms(const wire::Request& read) {
    const ServiceReply single = call(read);
    wire::Request request = bulk_request();
    *request.mutable_bulk()->mutable_read() = read.read();
    wire::BulkShard& shard = *request.mutable_bulk()->add_shards();
    shard.set_stream(stream_);
    shard.set_from_offset(read.read().from_offset());
    shard.set_after_us(read.read().after_us());
    const ServiceReply bulk = call(request);
    if (const auto result = served_by(bulk)) expect_same_read(*result, bulk, single);
    return read_to_end(read, single);
  }
  static void expect_same_offsets(wire::OffsetsReply bulk, const ServiceReply& single) {
    ASSERT_EQ(single.response.failure().message(), "") << "but the bulk request was served";
    bulk.set_now_us(single.response.offsets().now_us());
    EXPECT_EQ(bulk.SerializeAsString(), single.response.offsets().SerializeAsString());
  }
  void expect_same_read(const wire::BulkResult& result, const ServiceReply& bulk,
                        const ServiceReply& single) {
    ASSERT_EQ(single.response.failure().message(), "") << "but the bulk request was served";
    EXPECT_EQ(records_in(bulk), records_in(single));
    const wire::ReadReply& expected = single.response.read();
    wire::ReadReply read = result.read();
    // A known difference: a bulk read reports the start of the newest section, and not that of the
    // shard. Clients use this field only for compacted shards, which do not move.
    if (group() != first_group_) read.set_start_offset(expected.start_offset());
    EXPECT_TRUE(result.unchanged() ? expected.next_offset() == kMatrixRecords
                                   : read.SerializeAsString() == expected.SerializeAsString());
  }

  SimCluster& cluster_;
  const std::uint64_t stream_;
  const GroupId first_group_ = group();
  std::uint64_t written_ = 0;
  // The append time of each record, and then a later time.
  std::array<std::int64_t, kMatrixRecords + 1> times_{};
  CopyableFunction<ServiceReply(wire::Request, std::vector<std::byte>)> call_;
  bool served_in_bulk_ = false;
};

class ShardMatrix : public EvictionTest {
 protected:
  // Creates the stream "app", and appends the first three records.
  void begin(std::size_t nodes = 1, std::uint32_t groups = 1) {
    serve(nodes, groups);
    create("app", kNever);
    stream = route("app").id;
    probe = std::make_unique<ShardProbe>(*cluster, stream.value());
    probe->fill_to(3);
  }
  void expect_rows(std::string_view condition, std::size_t node = 0) {
    probe->fill_to(kMatrixRecords);
    advance(kSecond);
    probe->expect_rows(condition, *clients, node);
  }

  StreamId stream;
  std::unique_ptr<ShardProbe> probe;
};

TEST_F(ShardMatrix, Plain) {
  begin();
  expect_rows("plain");
}

TEST_F(ShardMatrix, Trimmed) {
  begin();
  trim("app", 3);
  expect_rows("trimmed");
}

TEST_F(ShardMatrix, Erased) {
  begin();
  erase("app", 1);
  expect_rows("erased");
}

TEST_F(ShardMatrix, Compacted) {
  begin();
  wire::Request request = change_request("app");
  net::encode_config(
      net::ConfigChanges{{"cleanup.policy", "compact"}, {"max.compaction.lag.ms", "30000"}},
      *request.mutable_change_stream()->mutable_config());
  ASSERT_EQ(code_of(ask_meta(request)), Errc{});
  advance(kMinute);
  expect_rows("compacted");
}

TEST_F(ShardMatrix, Offloaded) {
  begin();
  probe->fill_to(kMatrixRecords);
  ManualTier tier(cluster->node(0), stream, {.bundle_batches = 3});
  tier.offload(3);
  expect_rows("offloaded");
}

TEST_F(ShardMatrix, Moved) {
  begin(1, 2);
  const GroupId other(3 - route("app").shards.at(0).value());
  ASSERT_TRUE(ask_meta(move_request("app", 0, other)).response.shards().move().moved());
  advance(kSecond);
  expect_rows("moved");
}

// A follower that makes room for a snapshot frees records before it has applied their trim.
TEST_F(ShardMatrix, FreedEarlyOnAFollower) {
  begin(3);
  // The filler ends the segment of the first three records.
  create("filler", kNever);
  append("filler", 30);
  probe->fill_to(kMatrixRecords);
  const std::size_t follower = (leader() + 1) % 3;
  Replica& replica = *cluster->replica(follower, kData);
  replica.log_cleaning().set_future_starts(
      {{{.stream = stream, .shard = ShardNumber(0)}, Offset(3)},
       {{.stream = route("filler").id, .shard = ShardNumber(0)}, Offset(30)}},
      Index(1'000'000));
  for (int i = 0; i < 2; ++i) {
    append("filler", 1);
    replica.checkpoint();
    advance(kSecond);
  }
  // Until a restart, the follower still has these records in memory.
  restart(follower);
  expect_rows("freed", follower);
}

// A recovery from a lost quorum has undone the deletion of the stream.
class RecoveredShardMatrix : public ReopenedShard {
 protected:
  bool append_new_records() override { return true; }
};

TEST_F(RecoveredShardMatrix, ReopenedOnALeaderThatHasItsOldRecords) {
  ShardProbe probe(cluster, trial.stream);
  probe.fill_to(kMatrixRecords);
  ASSERT_TRUE(trial.same_applied());
  ASSERT_NO_FATAL_FAILURE(let_unpurged_lead());
  InternalClients clients(cluster);
  probe.expect_rows("reopened", clients, kUnpurged);
}

// From feature level 2, the group remembers the drop, and does not open the shard again.
class DroppedShardMatrix : public RecoveredShardMatrix {
 protected:
  DroppedShardMatrix() { level = kPermanentDropsLevel; }
};

TEST_F(DroppedShardMatrix, DroppedAlthoughTheMetadataListsIt) {
  InternalClients clients(cluster);
  ShardProbe(cluster, trial.stream).expect_rows("dropped", clients, kPurged);
}

}  // namespace
}  // namespace lignum::server::testing::shard_matrix_test
