#pragma once

// Maps OpenTelemetry log records to Lignum records. Shared by the protobuf and JSON decoders.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/ingest/service_name.h"

namespace lignum::server::http {

// An OpenTelemetry LogRecord, independent of its encoding.
struct OtlpLogRecord {
  // In nanoseconds since 1970; 0 if unknown.
  std::uint64_t time = 0;
  std::uint64_t observed_time = 0;
  std::int64_t severity_number = 0;
  std::string severity_text = {};
  std::string body = {};
  std::vector<Field> attributes = {};
  // Hexadecimal.
  std::string trace_id = {};
  std::string span_id = {};
  std::string event_name = {};
};

// Builds the records of one request. The decoders call it in body order: a resource, one of its
// scopes, then the records of that scope.
//
// The fields of a record are its attributes, then trace_id, span_id and event_name, then the
// attributes of its scope and its resource. If a name occurs twice, both fields are kept.
class OtlpRecords {
 public:
  // `stream` names the stream (Lignum's topic) for all records. If it is empty, each resource's
  // service.name names the stream.
  OtlpRecords(std::optional<std::string_view> stream, net::MemoryMeter& memory)
      : chosen_stream_(stream), records_(memory) {}

  void begin_resource(std::vector<Field> attributes);
  // The scope is usually named like the logger: its name becomes otel.scope.name.
  void begin_scope(std::string name, std::string version, std::vector<Field> attributes);
  void add(OtlpLogRecord log);

  // Appends an attribute to a list that the decoder is building, and charges its memory.
  void add_attribute(std::string_view name, std::string value, std::vector<Field>& attributes) {
    records_.add_field(name, std::move(value), attributes);
  }
  // Reports a part of the request that could not be decoded, and how many records it may have held.
  void refuse(std::string why, std::uint64_t records) { records_.refuse(std::move(why), records); }
  // True once the request's memory limit has refused a charge. Nothing is added after that.
  [[nodiscard]] bool full() const { return records_.full(); }
  [[nodiscard]] net::MemoryMeter& memory() const { return records_.memory(); }
  // Returns the records. Fails if full(), or if a part was refused and no record was decoded.
  [[nodiscard]] Result<PushBatch> take() &&;

 private:
  const std::optional<std::string_view> chosen_stream_;
  PushBatchBuilder records_;
  std::string stream_;
  ServiceGuess service_;
  std::vector<Field> resource_;
  std::uint64_t resource_hash_ = 0;
  // The names in resource_, by their spelling in LogQL. The views point into it.
  std::map<std::string, std::string_view> resource_names_;
  std::vector<Field> scope_;
  // True if any timestamp has a fractional second.
  bool has_fine_times_ = false;
  // True if two timestamps differ, or one has digits below the millisecond.
  bool clock_advances_ = false;
  std::optional<std::uint64_t> previous_time_;
};

}  // namespace lignum::server::http
