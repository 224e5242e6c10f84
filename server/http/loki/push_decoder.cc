#include "server/http/loki/push_decoder.h"

#include <algorithm>
#include <array>
#include <bit>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <initializer_list>
#include <iterator>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/logql/lexer.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/ingest/service_name.h"
#include "server/http/json_body.h"
#include "server/http/proto_reader.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"
#include "storage/parse/level_parser.h"
#include "storage/query/loki_field_names.h"
#include "storage/text/encoding.h"

namespace lignum::server::http {

namespace {

namespace json = boost::json;

constexpr std::size_t kBodyBytesMax = std::size_t{64} << 20;
constexpr std::string_view kLokiDefaultStream = "loki";
constexpr std::int64_t kNsPerMs = 1'000'000;
constexpr std::int64_t kNsPerSecond = 1'000'000'000;

// Turns the lines of Loki streams into records.
class LokiLines {
 public:
  LokiLines(std::optional<std::string_view> stream, net::MemoryMeter& memory)
      : chosen_stream_(stream), records_(memory) {}

  void begin_stream(std::vector<Field> labels) {
    labels_ = std::move(labels);
    // A line is not charged for the level labels that it leaves out. If they could repeat, a small
    // request could make each of 100,000 lines skip 100,000 of them.
    std::set<std::pair<std::string, Level>> levels;
    std::erase_if(labels_, [&levels](const Field& label) {
      const auto level = level_of(label);
      return level && !levels.emplace(label.name, *level).second;
    });
    label_names_.clear();
    for (const Field& label : labels_) label_names_.insert(query::label_name(label.name));
    stream_ = chosen_stream_ ? std::string(*chosen_stream_) : stream_of_labels();
    service_ = ServiceGuess::from_labels(labels_);
    labels_hash_ = hash_labels(labels_);
  }

  void add_label(std::string_view name, std::string value, std::vector<Field>& labels) {
    records_.add_field(name, std::move(value), labels);
  }

  void add(std::optional<std::int64_t> time_ns, std::string_view line,
           std::span<const Field> metadata) {
    if (!memory().scratch(line.size())) return;
    PushRecord sent{.stream = stream_,
                    .record = {.value = to_bytes(line)},
                    .time_ns = time_ns,
                    .service = service_,
                    .labels_hash = labels_hash_};
    if (time_ns) sent.record.time = *time_ns / kNsPerMs;
    // A record has one level, and {level="info"} must find the lines that were sent with that
    // label. So it takes precedence over a detected_level, which is only a guess.
    sent.record.level = stated_level(labels_);
    if (!sent.record.level) sent.record.level = stated_level(metadata);
    // The nanoseconds and the service are added later. Without this, the vector grows four times.
    sent.record.fields.reserve(metadata.size() + labels_.size() + 2);
    add_fields(metadata, sent.record);
    // As in Loki, metadata does not hide the stream's label of the same name.
    for (Field& field : sent.record.fields) {
      if (label_names_.contains(query::label_name(field.name))) field.name += "_extracted";
    }
    add_fields(labels_, sent.record);
    if (label_names_.contains("level") || std::ranges::count(metadata, "level", &Field::name) > 0)
      sent.record.origin = kStatedLevelOrigin;
    // Loggers also name the level `severity` or `lvl`. Such a label stays, because queries use it.
    for (const Field& field : sent.record.fields) {
      if (!sent.record.level && storage::role_of(field.name) == storage::MemberRole::kLevel) {
        sent.record.level = storage::level_from_word(field.value);
      }
    }
    if (!sent.record.level) sent.record.level = records_.level_in(line);
    records_.add(std::move(sent));
  }

  void refuse(const PartList& list) {
    if (!list.error_message.empty()) records_.refuse(list.error_message, list.lost);
  }
  [[nodiscard]] bool full() const { return records_.full(); }
  [[nodiscard]] net::MemoryMeter& memory() const { return records_.memory(); }
  [[nodiscard]] Result<PushBatch> take() && { return std::move(records_).take(); }

 private:
  [[nodiscard]] static std::optional<Level> level_of(const Field& label) {
    const bool may_be_level = label.name == "level" || label.name == "detected_level";
    return may_be_level ? storage::level_from_word(label.value) : std::nullopt;
  }

  [[nodiscard]] static std::optional<Level> stated_level(std::span<const Field> labels) {
    const auto label = std::ranges::find(labels, "level", &Field::name);
    return label == labels.end() ? std::nullopt : level_of(*label);
  }

  [[nodiscard]] std::string stream_of_labels() const {
    constexpr std::array<std::string_view, 4> kNames = {"service_name", "app", "job", "container"};
    for (const std::string_view name : kNames) {
      const auto label = std::ranges::find(labels_, name, &Field::name);
      const auto stream = label == labels_.end() ? std::nullopt : stream_name_from(label->value);
      if (stream) return *stream;
    }
    return std::string(kLokiDefaultStream);
  }

  void add_fields(std::span<const Field> labels, Record& record) {
    for (const Field& label : labels) {
      if (records_.full()) return;
      const auto level = level_of(label);
      if (!record.level) record.level = level;
      // A label that says the same as the record's level is left out.
      if (level && level == record.level) continue;
      records_.add_field(label.name, label.value, record.fields);
    }
  }

  const std::optional<std::string_view> chosen_stream_;
  PushBatchBuilder records_;
  std::string stream_;
  ServiceGuess service_;
  std::vector<Field> labels_;
  std::uint64_t labels_hash_ = 0;
  // The names of labels_, as LogQL spells them.
  std::set<std::string> label_names_;
};

// ---------------------------------------------------------------- protobuf

std::unexpected<Error> not_a_push() {
  return fail(Errc::kInvalidArgument,
              "the body is not a Loki push request in protobuf, or is truncated");
}

// Parses {app="web", env="a\"b"}. Text that cannot be parsed is kept in the label "labels".
std::vector<Field> read_labels(std::string_view text, LokiLines& lines) {
  std::vector<Field> labels;
  if (!lines.memory().scratch(2 * text.size())) return labels;
  logql::LogqlLexer in(text);
  bool understood = in.take("{");
  while (understood && !lines.full() && !in.take("}")) {
    const auto name = in.take_name();
    auto value = name && in.take("=") ? in.take_string() : std::nullopt;
    understood = value.has_value() && (in.take(",") || in.sees("}"));
    if (value) lines.add_label(*name, *std::move(value), labels);
  }
  if (!understood && !text.empty()) lines.add_label("labels", std::string(text), labels);
  return labels;
}

// google.protobuf.Timestamp { int64 seconds = 1; int32 nanos = 2; }
PushTime read_timestamp(std::string_view message) {
  // In the year 2255.
  constexpr std::int64_t kSecondsMax = 9'000'000'000;
  std::int64_t seconds = 0;
  std::int64_t nanos = 0;
  ProtoReader in(message);
  while (in.next()) (in.field() == 1 ? seconds : nanos) = std::bit_cast<std::int64_t>(in.number());
  // Go's zero time, in the year 1.
  constexpr std::int64_t kUnsetSeconds = -62'135'596'800;
  if ((seconds == 0 || seconds == kUnsetSeconds) && nanos == 0) return {};
  if (seconds > kSecondsMax || seconds < -kSecondsMax) return {.unknown = std::to_string(seconds)};
  return {.ns = seconds * kNsPerSecond + nanos % kNsPerSecond};
}

// EntryAdapter { Timestamp timestamp = 1; string line = 2; repeated LabelPair metadata = 3; }
// LabelPair { string name = 1; string value = 2; }
void read_entry(std::string_view message, LokiLines& lines) {
  PushTime time;
  std::string_view line;
  std::vector<Field> metadata;
  ProtoReader in(message);
  while (in.next() && !lines.full()) {
    if (in.field() == 1) time = read_timestamp(in.bytes());
    if (in.field() == 2) line = in.bytes();
    if (in.field() != 3) continue;
    std::string_view name;
    std::string_view value;
    ProtoReader pair(in.bytes());
    while (pair.next()) (pair.field() == 1 ? name : value) = pair.bytes();
    lines.add_label(name, std::string(value), metadata);
  }
  if (in.corrupt()) lines.add_label("undecodable", encode_base64(message), metadata);
  if (!time.unknown.empty()) lines.add_label("ts", std::move(time.unknown), metadata);
  lines.add(time.ns, line, metadata);
}

// StreamAdapter { string labels = 1; repeated EntryAdapter entries = 2; }
Result<void> read_stream(std::string_view message, LokiLines& lines) {
  std::string_view labels;
  ProtoReader first(message);
  while (first.next()) {
    if (first.field() == 1) labels = first.bytes();
  }
  if (first.corrupt()) return not_a_push();
  lines.begin_stream(read_labels(labels, lines));
  ProtoReader in(message);
  while (in.next() && !lines.full()) {
    if (in.field() == 2) read_entry(in.bytes(), lines);
  }
  return {};
}

// PushRequest { repeated StreamAdapter streams = 1; }
Result<void> read_protobuf(std::string_view body, LokiLines& lines) {
  const auto block = std::as_bytes(std::span(body));
  net::MemoryCharge charge(lines.memory());
  auto message = decompress(Codec::kSnappy, block, kBodyBytesMax,
                            [&charge](std::size_t bytes) { return charge.set(bytes); });
  TRY(lines.memory().check());
  if (!message) {
    const Errc code = message.error().code();
    return fail(code == Errc::kTooLarge ? code : Errc::kInvalidArgument,
                "the body is not a Loki push request: " + message.error().message());
  }
  ProtoReader in({reinterpret_cast<const char*>(message->data()), message->size()});
  bool known = message->empty();
  while (in.next() && !lines.full()) {
    if (in.field() != 1) continue;
    known = true;
    TRY(read_stream(in.bytes(), lines));
  }
  if (in.corrupt() || !known) return not_a_push();
  return {};
}

// ---------------------------------------------------------------- JSON

// The members of an object such as {"app":"web"}, except for those in `others`.
void add_members(const json::object& object, std::initializer_list<std::string_view> others,
                 LokiLines& lines, std::vector<Field>& labels) {
  for (const auto& member : object) {
    const std::string_view name(member.key().data(), member.key().size());
    if (std::ranges::find(others, name) != others.end()) continue;
    lines.add_label(name, text_of(member.value()), labels);
  }
}

// {"app":"web"}, or "{app=\"web\"}" as in 2018.
std::vector<Field> labels_of(const json::value& stream, LokiLines& lines) {
  std::vector<Field> labels;
  for (const std::string_view name : {"stream", "labels"}) {
    const json::value* const value = find_member(stream, {name});
    if (value == nullptr || value->is_null()) continue;
    if (const json::object* const members = value->if_object()) {
      add_members(*members, {}, lines, labels);
    } else {
      std::ranges::move(read_labels(text_of(*value), lines), std::back_inserter(labels));
    }
  }
  return labels;
}

// ["1570818238000000000", "line", {"trace_id":"..."}], or
// {"ts":"2019-10-11T18:23:58Z","line":"..."} as in 2018. Anything else is a line as it is.
void read_value(const json::value& value, LokiLines& lines) {
  const json::array* const parts = value.if_array();
  const json::value* line = find_member(value, {"line"});
  const json::value* sent_at = find_member(value, {"ts", "timestamp"});
  std::vector<Field> metadata;
  if (parts != nullptr && parts->size() > 1) {
    sent_at = parts->data();
    line = &(*parts)[1];
    for (const json::value& more : std::span<const json::value>(*parts).subspan(2)) {
      if (const json::object* const members = more.if_object()) {
        add_members(*members, {}, lines, metadata);
      } else if (!more.is_null()) {
        lines.add_label("metadata", text_of(more), metadata);
      }
    }
  } else if (line != nullptr) {
    const bool has_ts = find_member(value, {"ts"}) != nullptr;
    add_members(value.get_object(), {has_ts ? "ts" : "timestamp", "line"}, lines, metadata);
  }
  PushTime time = time_of(line == nullptr ? nullptr : sent_at);
  if (!time.unknown.empty()) lines.add_label("ts", std::move(time.unknown), metadata);
  if (line != nullptr && line->is_string()) return lines.add(time.ns, line->get_string(), metadata);
  lines.add(time.ns, text_of(line == nullptr ? value : *line), metadata);
}

Result<void> read_json(std::string_view body, LokiLines& lines) {
  // The names of labels come from the logged data, so a repeated one must not cost the whole
  // request. A repeated array would silently hide the lines of the first one.
  TRY_ASSIGN(parsed, JsonBody::parse(body, lines.memory(), storage::UniqueNames::kOfArrays));
  if (parsed.root().get_object().empty()) {
    return fail(Errc::kInvalidArgument,
                "the JSON is not a Loki push request: it has no member 'streams'");
  }
  const PartList streams = part_list(parsed.root(), "", {"streams"}, {});
  lines.refuse(streams);
  for (const json::value& stream : streams.parts) {
    if (lines.full()) return {};
    const PartList values =
        part_list(stream, "streams", {"values", "entries"}, {"stream", "labels"});
    lines.refuse(values);
    lines.begin_stream(labels_of(stream, lines));
    for (const json::value& value : values.parts) {
      if (lines.full()) return {};
      read_value(value, lines);
    }
  }
  return {};
}

}  // namespace

Result<PushBatch> read_loki_push(std::string_view body, Encoding encoding,
                                 std::optional<std::string_view> stream, net::MemoryMeter& memory) {
  LokiLines lines(stream, memory);
  TRY(encoding == Encoding::kJson ? read_json(body, lines) : read_protobuf(body, lines));
  return std::move(lines).take();
}

}  // namespace lignum::server::http
