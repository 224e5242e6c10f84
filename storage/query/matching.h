#pragma once

// Evaluates a parsed query (the Node tree of condition.h) against log records, and resolves field
// names to values. A record has a value, which is its message, an optional key and named fields.
// Used by searches and counts, and to build search indexes.

#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/function.h"
#include "storage/format/decoded_record.h"
#include "storage/query/condition.h"

namespace lignum::query {

// True if the record matches. Takes time proportional to the sizes of the record and the query.
//
// A name such as user.id refers to the fields of that name, to the member `id` of a field `user`
// that contains JSON, and to the same member of a value that is a JSON object, or to the fields of
// any other message (logfmt.h). A JSON array is matched as a whole, and by each element.
// `_line` refers to the record's value, `key` to its key, and `_stream` to its stream. `msg` and
// `message` refer first to storage::message_member() of the value, or else to all of it. If a name
// has several values, one must match.
//
// Free text is searched in the record's value and in the value of each field. A phrase is found in
// every string that a name other than `key` refers to, however it is escaped.
[[nodiscard]] bool matches(const Node& node, const ReadRecord& record);
// Applies a kField node to one value of its name.
[[nodiscard]] bool matches_value(const Node& node, std::string_view value);

// An estimate of the temporary memory that the functions of this file need for the record.
[[nodiscard]] std::size_t matching_bytes(const ReadRecord& record);

// Returns the first value that the name stands for.
[[nodiscard]] std::optional<std::string> value_of(std::string_view name, const ReadRecord& record);
// Returns value_of() for each name, but parses the record's JSON only once.
[[nodiscard]] std::vector<std::optional<std::string>> values_of(std::span<const std::string> names,
                                                                const ReadRecord& record);

// Calls `visit` for every text of the record that a query can see, with the name that stands for
// it. The whole value has the name "msg". The views are valid during the call.
using ValueVisitor = CopyableFunction<void(std::string_view name, std::string_view value)>;
void each_value(const ReadRecord& record, const ValueVisitor& visit);
// Like each_value(), but as a user interface lists fields: an object or an array is replaced by the
// scalars in it, and the key and the message itself are left out.
void each_scalar(const ReadRecord& record, const ValueVisitor& visit_stored,
                 const ValueVisitor& visit_message);
// If `value`, the value_of() `name`, is the text of a JSON array, returns its first element.
// Records are grouped by that. value_of() returns the whole text, because stages that show, copy or
// parse a field must not lose the rest.
[[nodiscard]] std::optional<std::string> grouped_element(std::string_view name,
                                                         std::string_view value);
// Calls `visit` for every member of the JSON object `text`, with the name and the first value that
// a query sees. A nested object is replaced by its members, if it has any. Does nothing if `text`
// is not a JSON object.
void each_json_scalar(std::string_view text, const ValueVisitor& visit);
// Calls `accept` for the values at `path` in a JSON object or array until it returns true, and
// returns whether it did. An empty path refers to the elements of an array. Other text has no
// values.
bool any_json_value(std::string_view text, std::string_view path,
                    const CopyableFunction<bool(std::string_view value)>& accept);
// True if each_value() reports exactly the values
// that the name refers to in a query, and these values alone decide whether a record that has one
// matches. False for the message, for the empty name, for names that end with a dot, for _stream,
// and for the names of loki_field_names.h.
[[nodiscard]] bool is_listed(std::string_view name);

}  // namespace lignum::query
