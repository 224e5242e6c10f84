#pragma once

// Converts records to and from JSON objects, for `logctl read -o json` and `logctl append
// --records`. The schema is in docs/reference/logctl.md.

#include <boost/json/object.hpp>
#include <cstddef>
#include <string>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::ingest {

// Appends the record as one object, without white space.
void append_json_record(const ReadRecord& record, std::string& out);

// The same with the member `derived` (server/http/openapi.yaml), which lists the fields that
// queries see. It is cut once it exceeds twice the size of the record by kDerivedSlackBytes.
inline constexpr std::size_t kDerivedSlackBytes = std::size_t{16} << 10;
void append_json_record_with_derived(const ReadRecord& record, std::string& out);

// Sets value, event time, key, level and fields of `record` from an object. If the object has no
// key or level, `record` keeps its own; fields are added after existing ones. Stream, shard, offset
// and append time are ignored. kInvalidArgument names the wrong member.
[[nodiscard]] Result<void> take_json_record(const boost::json::object& object, Record& record);

// Returns the member `shard`. kInvalidArgument if it is missing or not a shard number.
[[nodiscard]] Result<ShardNumber> shard_of_json_record(const boost::json::object& object);

}  // namespace lignum::ingest
