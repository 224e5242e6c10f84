#pragma once

// The version in the head of a finder. A finder with another version is ignored and built again.

#include <cstdint>

namespace lignum::storage {

// The format's version in the low 16 bits, and in the high ones a checksum of the Unicode version.
// The words of a finder depend on that, and it changes with the utf8proc library, without a new
// build. Any thread.
[[nodiscard]] std::uint32_t search_index_version();

}  // namespace lignum::storage
