// Appends the records in the body of a request to a stream.

#include "server/http/api/json_record_input.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "net/ingest/ingest_rules.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "net/ingest/rule_runner.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/http/authorized_client.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/http_server.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/ingest/request_appender.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/http/tenants.h"
#include "server/service/node_ingest_rules.h"  // IWYU pragma: keep
#include "server/state/meta/stream_config.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_fields.h"
#include "storage/parse/json_record.h"
#include "storage/parse/level_parser.h"
#include "storage/parse/line_parser.h"

namespace lignum::server::http {

namespace {

constexpr std::string_view kSpace = " \t\r\n";

void skip(std::string_view& text, std::string_view characters) {
  text.remove_prefix(std::min(text.size(), text.find_first_not_of(characters)));
}

// Returns the position of the quote that closes the string opened at `open`, or npos.
std::size_t find_closing_quote(std::string_view text, std::size_t open) {
  for (std::size_t i = open + 1; i < text.size(); ++i) {
    if (text[i] == '"') return i;
    if (text[i] == '\\') ++i;
  }
  return std::string_view::npos;
}

// Length of the value at the front; 0 if it does not end.
std::size_t value_length(std::string_view text) {
  std::size_t depth = 0;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    const bool closes = c == '}' || c == ']';
    if (depth == 0 && (closes || c == ',' || kSpace.contains(c))) return i;
    if (c == '"') {
      i = find_closing_quote(text, i);
      if (i == std::string_view::npos) return 0;
      if (depth == 0) return i + 1;
    } else if (c == '{' || c == '[') {
      ++depth;
    } else if (closes && --depth == 0) {
      return i + 1;
    }
  }
  return depth == 0 ? text.size() : 0;
}

}  // namespace

bool visit_json_items(std::string_view text,
                      const CopyableFunction<bool(std::string_view)>& visit) {
  skip(text, kSpace);
  const bool array = text.starts_with('[');
  if (array) text.remove_prefix(1);
  while (true) {
    skip(text, array ? " \t\r\n," : kSpace);
    if (text.empty() || text.front() == ']') break;
    const std::size_t length = value_length(text);
    if (length == 0 || !visit(text.substr(0, length))) return false;
    text.remove_prefix(length);
  }
  if (array != text.starts_with(']')) return false;
  if (array) text.remove_prefix(1);
  skip(text, kSpace);
  return text.empty();
}

namespace {

namespace json = boost::json;

Result<void> set_levels(const Request& request, ingest::InputOptions& options) {
  if (const auto level = request.parameter("level")) {
    options.level = level_from_name(*level);
    if (!options.level) {
      return fail(
          Errc::kInvalidArgument,
          fmt::format("level: '{}' is not a valid level; use debug, info, warn, error or fatal",
                      *level));
    }
  }
  if (const auto scale = request.parameter("level_scale")) {
    options.scale = storage::scale_from_name(*scale);
    if (!options.scale) {
      return fail(Errc::kInvalidArgument, fmt::format("level_scale: '{}' is unknown; use {}",
                                                      *scale, storage::kScaleNames));
    }
  }
  return {};
}

Result<ingest::InputOptions> input_options(const Request& request) {
  TRY(request.check_parameters({"level", "level_scale", "key", "key_field", "message_field",
                                "level_field", "time_field", "field", "create", "producer",
                                "sequence"}));
  ingest::InputOptions options;
  TRY(set_levels(request, options));
  options.key = request.parameter("key");
  options.key_field = request.parameter("key_field");
  options.message_field = request.parameter("message_field");
  options.level_field = request.parameter("level_field");
  options.time_field = request.parameter("time_field");
  for (const auto& [name, value] : request.parameters) {
    if (name != "field") continue;
    const std::size_t equals = value.find('=');
    if (equals == 0 || equals == std::string::npos) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("field: '{}' must be NAME=VALUE, such as field=host=web1", value));
    }
    options.fields.push_back({.name = value.substr(0, equals), .value = value.substr(equals + 1)});
  }
  return options;
}

// The records of a body, in their order, and what they point to. It may be moved.
struct ParsedBody {
  std::vector<BorrowedRecord> records;
  // Deques have no spare capacity, which would count against the memory of a body of short lines.
  std::deque<std::vector<char>> items;
  std::deque<std::unique_ptr<const std::string>> decoded;
  std::deque<Record> owned;
  std::deque<std::vector<FieldView>> fields;
  // The number of items that an ingest rule has dropped.
  std::uint64_t dropped = 0;

  [[nodiscard]] std::uint64_t quota_bytes() const {
    std::uint64_t bytes = 0;
    for (const BorrowedRecord& record : records) bytes += ingest::quota_bytes(record);
    return bytes;
  }
};

// Collects the records of a body, and charges their memory.
class BodyRecords {
 public:
  // The arguments must outlive this object, and `options` also the records.
  BodyRecords(const ingest::InputOptions& options, const std::optional<std::string>& tenant,
              net::MemoryMeter& memory)
      : options_(options), tenant_(tenant), ingest_(options, writer_name()), charge_(memory) {}

  Result<void> add(const ingest::Item& item) {
    // A raw item is not parsed, but copied and split into parts.
    TRY(charge_.meter().scratch(options_.raw ? 2 * item.text.size()
                                             : storage::parser_bytes(item.text)));
    const bool is_fragment = std::exchange(continues_, item.continues) || item.continues;
    if (const auto bytes = is_fragment ? std::nullopt : add_view(item.text))
      return charge_.add(*bytes);
    TRY_ASSIGN(taken, ingest_.take(item));
    if (taken.records.empty() && !item.continues) ++body_.dropped;
    for (Record& record : taken.records) {
      if (tenant_) set_tenant(*tenant_, record);
      constexpr std::size_t kElementBytes =
          sizeof(Record) + 2 * sizeof(BorrowedRecord) + sizeof(std::vector<FieldView>);
      TRY(charge_.add(kElementBytes + memory_of(record) +
                      record.fields.size() * sizeof(FieldView)));
      const Record& owned = body_.owned.emplace_back(std::move(record));
      body_.records.push_back(net::borrow(owned, body_.fields.emplace_back(net::fields_of(owned))));
    }
    return {};
  }

  // The records stay charged until the request ends.
  ParsedBody take() && {
    charge_.keep();
    return std::move(body_);
  }

 private:
  // Adds an ordinary JSON object without a copy of each field, and returns the memory to charge.
  // Returns nothing if the item is invalid, if it is large enough that it may have to be split, or
  // if set_tenant() or an ingest rule may edit it.
  std::optional<std::size_t> add_view(std::string_view text) {
    if (options_.format != ingest::InputFormat::kJson || tenant_ || options_.rules != nullptr ||
        text.size() > kRecordBytesMax / 16)
      return std::nullopt;
    std::vector<char> item(text.begin(), text.end());
    auto view = ingest::view_json_item({item.data(), item.size()}, options_);
    if (!view || view->record.fields.size() > kRecordHeadersMax / 2) return std::nullopt;
    const std::size_t encoded = ingest::quota_bytes(view->record);
    if (encoded > kRecordBytesMax / 2) return std::nullopt;
    storage::JsonRecord& parts = view->parts;
    // A growing vector has capacity for up to twice its elements.
    std::size_t bytes = 2 * sizeof(BorrowedRecord) + 2 * sizeof(std::vector<char>) + item.size() +
                        encoded + parts.fields.capacity() * sizeof(FieldView);
    for (auto& decoded : parts.decoded) {
      bytes += 2 * sizeof(std::string) + decoded->size();
      body_.decoded.push_back(std::move(decoded));
    }
    body_.records.push_back(view->record);
    body_.items.push_back(std::move(item));
    body_.fields.push_back(std::move(parts.fields));
    return bytes;
  }

  const ingest::InputOptions& options_;
  const std::optional<std::string>& tenant_;
  ingest::RecordBuilder ingest_;
  net::MemoryCharge charge_;
  ParsedBody body_;
  bool continues_ = false;
};

Result<void> read_lines(std::string_view body, ingest::InputFormat format, BodyRecords& records) {
  ingest::ItemReader reader(
      [&body](char* buffer, std::size_t bytes) -> Result<std::size_t> {
        const std::size_t count = std::min(bytes, body.size());
        std::memcpy(buffer, body.data(), count);
        body.remove_prefix(count);
        return count;
      },
      {.format = format});
  while (true) {
    TRY_ASSIGN(item, reader.next());
    if (!item) return {};
    TRY(records.add(*item));
  }
}

// The format of the records in a body.
enum class BodyForm : std::uint8_t { kText, kJson, kJsonLines, kOneRecord };

Result<BodyForm> form_of(std::string_view media) {
  if (media == "application/octet-stream") return BodyForm::kOneRecord;
  if (media == "application/json" || media.ends_with("+json")) return BodyForm::kJson;
  for (const std::string_view lines :
       {"application/x-ndjson", "application/ndjson", "application/jsonl",
        "application/x-jsonlines", "application/jsonlines"}) {
    if (media == lines) return BodyForm::kJsonLines;
  }
  // `curl -d` declares a form by default.
  if (media.empty() || media.starts_with("text/") || media == "application/x-www-form-urlencoded") {
    return BodyForm::kText;
  }
  return fail(Errc::kUnsupportedMedia,
              fmt::format("Content-Type '{}' is not supported; send application/json, "
                          "application/x-ndjson, text/plain or application/octet-stream",
                          media));
}

// Outside of an array, only objects count. Otherwise a line of plain text among JSON lines would
// become one record for each of its words.
bool is_array_or_objects(std::string_view body) {
  skip(body, kSpace);
  return visit_json_items(body, [body](std::string_view item) {
    return body.starts_with('[') || item.starts_with('{');
  });
}

// Sets the format in `options`, which must outlive the result.
Result<ParsedBody> read_body(const Request& request, ingest::InputOptions& options,
                             const std::optional<std::string>& tenant, net::MemoryMeter& memory) {
  Content content(memory);
  TRY_ASSIGN(body, content.decode(request, HttpServer::kBodyBytesMax));
  TRY_ASSIGN(form, form_of(request.media_type()));
  if (form == BodyForm::kOneRecord) options.raw = true;
  if (form == BodyForm::kJson || form == BodyForm::kJsonLines) {
    options.format = ingest::InputFormat::kJson;
  }
  BodyRecords records(options, tenant, memory);
  if (form == BodyForm::kOneRecord) {
    TRY(records.add({.text = body}));
  } else if (form == BodyForm::kJson && is_array_or_objects(body)) {
    Result<void> added;
    visit_json_items(body, [&](std::string_view item) {
      added = records.add({.text = item});
      return added.has_value();
    });
    TRY(added);
  } else {
    TRY(read_lines(body, options.format, records));
  }
  return std::move(records).take();
}

json::object position(ShardNumber shard, Offset offset, std::uint64_t records) {
  json::object out;
  out["shard"] = shard.value();
  out["offset"] = offset.value();
  out["records"] = records;
  return out;
}

Reply acknowledged(std::uint64_t records, json::array positions, bool duplicate,
                   std::uint64_t dropped = 0) {
  json::object out;
  out["records"] = records;
  out["positions"] = std::move(positions);
  if (dropped > 0) out["dropped"] = dropped;
  if (duplicate) out["duplicate"] = true;
  return {.body = json::serialize(out) + "\n"};
}

// Returns the key if the client has sent one (docs/reference/http-api.md, safe retries).
Result<std::optional<IdempotencyKey>> idempotency_key_of(const Request& request) {
  TRY_ASSIGN(producer, request.number("producer"));
  TRY_ASSIGN(sequence, request.number("sequence"));
  if (!producer && !sequence) return std::nullopt;
  if (!producer || !sequence) {
    return fail(Errc::kInvalidArgument, "producer and sequence must be specified together");
  }
  if (request.parameter("key_field")) {
    return fail(Errc::kInvalidArgument,
                "key_field cannot be used with producer: all records of a request go to one shard; "
                "use key");
  }
  return IdempotencyKey{.producer = ProducerId(static_cast<std::int64_t>(*producer)),
                        .sequence = *sequence,
                        .key = request.parameter("key")};
}

// Returns null if no ingest rule applies to the request.
Result<std::shared_ptr<const ingest::IngestRules>> rules_for_request(const HandlerContext& backend,
                                                                     const Request& request,
                                                                     std::string_view stream) {
  TRY_ASSIGN(form, form_of(request.media_type()));
  // A producer's sequence counts its records, so none may be dropped or split differently.
  if (form == BodyForm::kOneRecord || request.parameter("producer")) return nullptr;
  TRY_ASSIGN(rules, backend.node.ingest_rules->current(backend.node));
  return rules->any_applies_to(stream) ? rules : nullptr;
}

// A mask makes different keys equal, so a compaction would delete all their values but one. Storing
// the original keys instead would reveal what the rule hides.
Result<void> check_keys_may_change(const HandlerContext& backend, const std::string& stream) {
  // The shard's leader cannot tell a masked key from any other, so this check is the only one. The
  // stream may just have been created, replaced or made compacted through another node.
  const bool is_current = confirm_metadata(backend.node.router, 2 * kSecond);
  const auto table = backend.node.router.table();
  const net::StreamRoute* const route = table->find(stream);
  if (!is_current || route == nullptr) {
    return fail(Errc::kUnavailable,
                fmt::format("an ingest rule hides the key of a record, and this node cannot tell "
                            "whether stream '{}' is compacted; retry, or use another node",
                            stream));
  }
  if (!requires_keys(*route)) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("an ingest rule hides the key of a record, but stream '{}' is compacted "
                          "by key; use other keys, or exclude the stream from the rule",
                          stream));
}

// Appends to the stream that now has this name. The cluster client learns of a deletion only when
// an append to the old stream fails, which can be days later. That must not become a 404, after
// which shippers discard their batch.
Result<RequestAppender::Outcome> append_by_name(const HandlerContext& backend,
                                                const std::string& stream,
                                                KnownStreams::IfMissing if_missing,
                                                const std::vector<BorrowedRecord>& records) {
  RequestAppender run(backend.client, backend.append_buffer, backend.client.watchdog().account());
  for (bool is_retry = false;; is_retry = true) {
    run.add(stream, records);
    RequestAppender::Outcome outcome = run.wait();
    // The client has given up on a dead shard. Nothing was stored, so another shard may have it
    // all.
    if (!is_retry && outcome.appended == 0 &&
        outcome.error.transform(&Error::code) == Errc::kUnavailable)
      continue;
    if (!outcome.error || outcome.error->code() != Errc::kNotFound) return outcome;
    backend.streams.forget(stream);
    if (is_retry || outcome.appended > 0) {
      outcome.error = Error(Errc::kUnavailable, outcome.error->message());
      return outcome;
    }
    TRY(backend.streams.find(stream, if_missing, *backend.node.router.table(), backend.client));
  }
}

}  // namespace

HandlerResult append_records(const HandlerContext& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  const std::string stream = request.path.at(2);
  TRY_ASSIGN(options, input_options(request));
  TRY_ASSIGN(idempotency_key, idempotency_key_of(request));
  TRY_ASSIGN(create, request.flag("create", true));
  const auto if_missing =
      create ? KnownStreams::IfMissing::kCreate : KnownStreams::IfMissing::kFail;
  TRY_ASSIGN(tenant, writing_tenant(request));
  // Added before splitting, so that each part of a large record leaves space for this field.
  if (tenant) options.fields.push_back({.name = std::string(kTenantField), .value = *tenant});
  TRY_ASSIGN(rules, rules_for_request(backend, request, stream));
  std::optional<ingest::RuleRunner> runner;
  const auto parse = [&] {
    // Each attempt has its own runner, so that no record is counted twice.
    if (rules) {
      options.rules = &runner.emplace(rules, backend.memory);
      options.rules->select(stream);
    }
    return read_body(request, options, tenant, backend.memory);
  };
  Result<ParsedBody> parsed = backend.parse_body(parse);
  // The rules have run, so the sender pays for them even if the request fails.
  if (runner) {
    if (auto refusal = backend.admit_write(runner->received_bytes())) return refusal;
  }
  TRY_ASSIGN(body, std::move(parsed));
  const std::vector<BorrowedRecord>& records = body.records;
  TRY(backend.streams.find(stream, if_missing, *backend.node.router.table(), backend.client));
  if (runner && runner->has_changed_key()) TRY(check_keys_may_change(backend, stream));
  if (records.empty() && body.dropped == 0) return acknowledged(0, {}, false);
  if (runner) {
    backend.node.ingest_rules->add_counts(*runner);
  } else if (auto refusal = backend.admit_write(body.quota_bytes())) {
    return refusal;
  }
  if (idempotency_key) {
    TRY_ASSIGN(ack, append_idempotent(backend.client, stream, *idempotency_key, records));
    return acknowledged(records.size(), {position(ack.shard, ack.offset, records.size())},
                        ack.duplicate);
  }
  TRY_ASSIGN(outcome, append_by_name(backend, stream, if_missing, records));
  if (outcome.error) return failed_append(*outcome.error, outcome.appended);
  json::array positions;
  for (const RequestAppender::Position& location : outcome.positions) {
    positions.push_back(position(location.shard, location.offset, location.records));
  }
  return acknowledged(outcome.appended, std::move(positions), false, body.dropped);
}

HandlerResult new_producer(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  wire::Request request;
  request.mutable_init_producer();
  TRY_ASSIGN(response, backend.client.call(std::move(request)));
  return Reply{.body =
                   fmt::format("{{\"producer\":{}}}\n", response.init_producer().producer_id())};
}

}  // namespace lignum::server::http
