#include "storage/search/search_index_version.h"

#include <utf8proc.h>

#include <cstdint>
#include <span>
#include <string_view>

#include "storage/format/checksums.h"

namespace lignum::storage {

std::uint32_t search_index_version() {
  // Increment when the format changes, or the definition of a token or value.
  constexpr std::uint32_t kFormat = 3;
  const std::string_view unicode = utf8proc_unicode_version();
  return crc32c(std::as_bytes(std::span(unicode))) << 16U | kFormat;
}

}  // namespace lignum::storage
