#pragma once

// Applies a query to records: which ones match, and under which value each is counted.

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "net/client/client.h"
#include "net/query/condition.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"

namespace lignum::query {

// True if the record matches. Takes time in proportion to the record's size and the query's.
//
// A name such as user.id stands for the fields of that name, for the member `id` in a field `user`
// that has JSON text, and for the same member of a value that is a JSON object. The elements of a
// JSON array count each for itself. `msg` and `message` are the value of the record, and `key` is
// its key. If there are several, one has to match.
//
// A text is looked for in the value of the record, and in the value of each field.
[[nodiscard]] bool matches(const Node& node, const ReadRecord& record);

// False if no record of a batch matches. `records` are the bytes of all of them, as they are
// stored. Much faster than to look at each record, but sometimes true without a reason.
[[nodiscard]] bool may_match(const Node& node, Bytes records);

// Returns the first value that the name stands for.
[[nodiscard]] std::optional<std::string> value_of(std::string_view name, const ReadRecord& record);

// Limit for Counts::other_fields.
inline constexpr std::size_t kOtherFieldsMax = 100;

// Returns the start of the interval that the time is in. Times that do not fit become the nearest
// one that does.
[[nodiscard]] TimeUs interval_start(TimeMs time, TimeUs interval);

[[nodiscard]] RecordGroup group_of(const CountBy& by, const ReadRecord& record);

// For a record without the field that is counted by: adds names of the fields that it has.
void note_other_fields(const ReadRecord& record, Counts& counts);

// Returns what an item of a tail with TailOptions::count adds to the counts: nothing for a gap. A
// record that the node did not count is counted here.
[[nodiscard]] Counts counts_in(const CountBy& by, const Tail::Item& item);

}  // namespace lignum::query
