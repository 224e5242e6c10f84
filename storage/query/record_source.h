#pragma once

// Identifies the program that has written a record, so that the context of a record can leave out
// the other programs of its stream. The functions are pure.

#include <string>
#include <string_view>
#include <vector>

#include "storage/format/decoded_record.h"

namespace lignum::query {

struct SourceField {
  // As a query writes it. It has static lifetime.
  std::string_view name;
  std::string value;
};

// Returns the stored host, service, namespace, pod, and container or file of a record, as far as it
// has them. Two records of a stream have the same source if the results are equal.
[[nodiscard]] std::vector<SourceField> source_of(const ReadRecord& record);

// True if source_of() may return this name.
[[nodiscard]] bool is_source_field(std::string_view name);

}  // namespace lignum::query
