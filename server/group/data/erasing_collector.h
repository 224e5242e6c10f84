#pragma once

// Hides erased records from a search. Until the log has been rewritten, its batches and its search
// indexes still have them (docs/design/0039-erasing.md). A collector is the callback object that a
// search consults for each batch (storage/log/log_search.h).

#include <memory>

#include "storage/format/offset_set.h"
#include "storage/log/log_search.h"

namespace lignum::server {

// Returns a collector that gives `collector` placeholders for the records with the offsets
// `erased`, and never lets it answer from a search index for a range that has one of them. The
// batches that the search returns are unchanged, so the caller must erase the records in them.
[[nodiscard]] std::shared_ptr<storage::BatchCollector> without_erased(
    std::shared_ptr<storage::BatchCollector> collector, const OffsetSet& erased);

}  // namespace lignum::server
