#pragma once

// The version in the header of a search index, the file that lets a search skip log entries
// (search_index.h). A search index with another version is ignored and rebuilt.

#include <cstdint>

namespace lignum::storage {

// Returns the format version in the low 16 bits and a checksum of the Unicode version in the high
// bits. Tokens depend on the Unicode version, which can change with the utf8proc library without a
// rebuild of Lignum. Thread-safe.
[[nodiscard]] std::uint32_t search_index_version();

}  // namespace lignum::storage
