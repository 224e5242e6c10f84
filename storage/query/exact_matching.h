#pragma once

// Evaluates a query for an ingest rule or an erasure. A search matches generously, because its
// reader can ignore a line too many. What these drop or change cannot be recovered, so they compare
// only fields. The functions are pure.

#include <string>
#include <string_view>

#include "storage/format/decoded_record.h"
#include "storage/query/condition.h"

namespace lignum::query {

// A parser in a rule appends this to a name that the record already uses, as LogQL's parsers do.
inline constexpr std::string_view kExtractedSuffix = "_extracted";

// The field for a guessed service_name if the line has one of its own. LogQL spells it as the same
// label. The sender has not set it, so it hides nothing.
inline constexpr std::string_view kServiceNameAlias = "service-name";
inline constexpr std::string_view kServiceNameField = "service_name";
// Returns the one of these two in which to store a guess for the service of `line`.
[[nodiscard]] std::string_view guessed_service_field(std::string_view line);

// Like matches() of matching.h, with four differences:
//
// - A comparison such as path=/healthz never falls back to the text "/admin?path=/healthz".
// - A stored field hides the member of the same name in a JSON message. A line that mentions
//   another namespace is thus not taken for one from that namespace.
// - A name may be spelled as the label that Grafana shows: k8s_pod_name for k8s.pod.name.
// - A member that an input has made the message or the level, such as `severity`, keeps its name.
[[nodiscard]] bool matches_exactly(const Node& node, const ReadRecord& record);

// Returns `name`, unless the record lacks it and has a field or member whose label it is. The
// result is then the name of the first such value.
[[nodiscard]] std::string name_in_record(std::string_view name, const ReadRecord& record);

}  // namespace lignum::query
