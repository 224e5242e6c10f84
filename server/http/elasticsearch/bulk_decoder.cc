#include "server/http/elasticsearch/bulk_decoder.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <xxhash.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/record_parser.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/stream_validation.h"
#include "server/http/ingest/push_batch.h"
#include "storage/format/decoded_record.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"
#include "storage/parse/json_record.h"
#include "storage/parse/line_parser.h"
#include "storage/text/encoding.h"
#include "storage/text/stream_template.h"

namespace lignum::server::http {

namespace {

// The limits of Elasticsearch.
constexpr std::size_t kIndexBytesMax = 255;
constexpr std::size_t kDocumentIdBytesMax = 512;

// Parses a line such as {"create":{"_index":"app"}}. Sets `pipeline` if it is still empty.
Result<BulkItem> parse_bulk_action(std::string_view line, std::string_view default_index,
                                   std::string& pipeline) {
  static constexpr std::array<std::string_view, 4> kActions = {"index", "create", "update",
                                                               "delete"};
  TRY_ASSIGN(members, storage::checked_members(line));
  // Elasticsearch 8 ignores further members, and winston's transport sends one.
  const auto* const action =
      members.empty() ? kActions.end() : std::ranges::find(kActions, members.front().name);
  if (action == kActions.end() || !members.front().written.starts_with('{')) {
    return fail(Errc::kInvalidArgument,
                R"(expected an action such as {"create":{"_index":"app"}})");
  }
  BulkItem item{.action = *action, .index = std::string(default_index), .id = {}};
  for (const storage::JsonMember& member : storage::json_members(members.front().written)) {
    if (member.written == "null") continue;
    if (member.name == "_index") item.index = member.text();
    if (member.name == "_id") item.id = member.text();
    if (member.name == "pipeline" && pipeline.empty() && names_pipeline(member.text())) {
      pipeline = member.text().substr(0, kIndexBytesMax);
    }
    if (member.name == "op_type" && item.action == "index" && member.text() == "create") {
      item.action = "create";
    }
  }
  return item;
}

// Turns actions and their documents into records.
class BulkRecords {
 public:
  BulkRecords(const BulkOptions& options, net::MemoryMeter& memory)
      : options_(options), records_(memory) {
    mapping_.time = "@timestamp";
    mapping_.now = options.now;
  }

  Result<void> add(BulkItem item, std::string_view document) {
    if (item.action == "update" || item.action == "delete") {
      item.refusal = "records cannot be updated or deleted; use the action index or create";
    } else if (item.index.empty() || item.index.size() > kIndexBytesMax) {
      item.refusal = "_index must have 1 to 255 bytes";
    } else if (item.id.size() > kDocumentIdBytesMax) {
      item.refusal = "_id must have at most 512 bytes";
    } else if (is_internal_stream(stream_for(item))) {
      item.refusal = "this stream is written only by the nodes; choose another _index";
    }
    // The reply repeats both names, in which an escape takes up to six bytes.
    constexpr std::size_t kReplyBytes = 256;
    TRY(records_.memory().add(2 * sizeof(BulkItem) + kReplyBytes +
                              7 * (item.index.size() + item.id.size())));
    if (item.refusal.empty()) {
      TRY(records_.memory().scratch(storage::parser_bytes(document)));
      records_.add(record_of(item, document));
    }
    items_.push_back(std::move(item));
    return records_.memory().check();
  }

  Result<BulkRequest> take() && {
    TRY_ASSIGN(batch, std::move(records_).take());
    batch.repeatable = all_identified_ && (has_id_ || (has_fraction_ && has_two_times_));
    batch.refused = items_.size() - batch.records.size();
    return BulkRequest{.batch = std::move(batch), .items = std::move(items_)};
  }

 private:
  const std::string& stream_for(const BulkItem& item) {
    if (item.index != index_) {
      index_ = item.index;
      stream_ = options_.stream ? std::string(*options_.stream) : stream_of_index(index_);
    }
    return stream_;
  }

  PushRecord record_of(const BulkItem& item, std::string_view document) {
    PushRecord sent{.stream = stream_for(item), .record = {}};
    std::vector<Field>& fields = sent.record.fields;
    storage::JsonRecord read;
    if (const auto members = storage::checked_members(document)) {
      read = storage::to_json_record(*members, mapping_);
      sent.record.origin = read.origin.encode();
    } else {
      records_.add_field(ingest::kParseErrorField, members.error().message(), fields);
    }
    sent.record.value = to_bytes(read.message.value_or(document));
    sent.record.level = read.level;
    for (const FieldView& field : read.fields) {
      records_.add_field(field.name, std::string(field.value), fields);
    }
    if (read.time) set_time(*read.time, sent);
    if (!item.id.empty()) {
      records_.add_field("document_id", item.id, fields);
      // An ID is unique only within its index, and the indices of many days share a stream.
      const std::string name = fmt::format("{}:{}{}", item.index.size(), item.index, item.id);
      sent.id = DocumentId{.hash = XXH3_64bits(name.data(), name.size()),
                           .item = static_cast<std::uint32_t>(items_.size()),
                           .must_be_new = item.action == "create",
                           .may_recur = item.action == "index" && !sent.time_ns};
    }
    all_identified_ = all_identified_ && (sent.time_ns || (sent.id && !sent.id->may_recur));
    has_id_ = has_id_ || !item.id.empty();
    return sent;
  }

  void set_time(WallTime time, PushRecord& sent) {
    constexpr std::int64_t kNanosPerMicro = 1000;
    constexpr std::int64_t kMicrosMax = std::numeric_limits<std::int64_t>::max() / kNanosPerMicro;
    sent.record.time = to_millis(time);
    const std::int64_t micros = to_micros(time);
    if (micros < 0 || micros > kMicrosMax) return;
    sent.time_ns = micros * kNanosPerMicro;
    has_two_times_ = has_two_times_ || previous_time_.value_or(time) != time;
    previous_time_ = time;
    has_fraction_ = has_fraction_ || time.time_since_epoch() % kSecond != Duration();
  }

  const BulkOptions& options_;
  storage::FieldMappingOptions mapping_;
  PushBatchBuilder records_;
  std::vector<BulkItem> items_;
  // The index of the last record, and its stream.
  std::string index_;
  std::string stream_;
  // An identical request is a retry only if every document has a timestamp or creates an ID.
  // Without an ID, the sender's clock must also advance within the request: a loop can log the same
  // line often enough to fill several requests in one tick. Whole seconds are too coarse to tell
  // senders apart.
  bool all_identified_ = true;
  bool has_id_ = false;
  bool has_fraction_ = false;
  bool has_two_times_ = false;
  std::optional<WallTime> previous_time_;
};

}  // namespace

Result<BulkRequest> read_bulk(std::string_view body, const BulkOptions& options,
                              net::MemoryMeter& memory) {
  BulkRecords records(options, memory);
  std::string pipeline;
  std::size_t number = 0;
  const auto take_line = [&] {
    const std::string_view line = body.substr(0, body.find('\n'));
    body.remove_prefix(std::min(line.size() + 1, body.size()));
    ++number;
    return strip_right(line, "\r");
  };
  const auto invalid = [&number](std::string_view why) {
    return fail(Errc::kInvalidArgument, fmt::format("line {} of the request: {}", number, why));
  };
  while (!body.empty()) {
    const std::string_view line = strip(take_line());
    if (line.empty()) continue;
    TRY(memory.scratch(storage::parser_bytes(line)));
    auto item = parse_bulk_action(line, options.index, pipeline);
    if (!item) return invalid(item.error().message());
    const bool has_document = item->action != "delete";
    if (has_document && body.empty()) return invalid("the action has no document");
    TRY(records.add(*std::move(item), has_document ? take_line() : std::string_view()));
  }
  TRY_ASSIGN(request, std::move(records).take());
  request.pipeline = std::move(pipeline);
  return request;
}

Result<BulkRequest> read_document(std::string_view body, BulkItem item, const BulkOptions& options,
                                  net::MemoryMeter& memory) {
  BulkRecords records(options, memory);
  TRY(records.add(std::move(item), strip(body)));
  return std::move(records).take();
}

std::string stream_of_index(std::string_view index) {
  // 2026.12.29, 2026-12, 2026.12.29.10 or 20261229, and the counter of a rollover.
  static const RE2 kDate(R"([-_.]20\d\d(?:(?:[-_.]\d\d){1,3}|\d{4})(?:-\d{6})?$)");
  static const RE2 kBeatVersion(R"(beat-\d+\.\d+\.\d+$)");
  // Date math, which Elasticsearch would replace with a date: <logs-{now/d}>.
  static const RE2 kDateMath(R"(^<(.*?)[-_.]?\{now.*\}(?:-\d+)?(.*)>$)");
  std::string name(index);
  if (name.starts_with('<')) RE2::Replace(&name, kDateMath, R"(\1\2)");
  RE2::Replace(&name, kDate, "");
  RE2::Replace(&name, kBeatVersion, "beat");
  name = sanitize_stream_name(name, kStreamNameBytesMax);
  return is_internal_stream(name) || check_new_stream_name(name) ? name : "elasticsearch";
}

}  // namespace lignum::server::http
