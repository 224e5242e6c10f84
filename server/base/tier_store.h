#pragma once

// The interface through which a node reads its tier: the objects in the backup location that hold
// offloaded records (docs/design/0057-tiering.md). server/backup implements it.

#include <cstdint>
#include <memory>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::schema {
class BundleRecord;
}
namespace lignum::storage {
class Segment;
}

namespace lignum::server {

using BundleRecordPtr = std::shared_ptr<const schema::BundleRecord>;

enum class TierObjectKind : std::uint8_t { kSublist, kBundle, kSidecar };

// Names an object by its entry in a list. A bundle and its sidecar have the same entry.
struct TierObjectRef {
  TierObjectKind kind = TierObjectKind::kSublist;
  BundleRecordPtr record;
};

// A verified and decoded object. Any thread may read it.
struct TierObject {
  // The bundles that a sublist names, oldest first.
  std::vector<BundleRecordPtr> bundles{};
  // The opened bundle or sidecar, as returned by storage::open_column_bundle().
  std::shared_ptr<storage::Segment> segment{};
};

class TierStore {
 public:
  virtual ~TierStore() = default;

  // Downloads an object of the group. Blocks, and is called on several threads of Pool::kStore at
  // once. Fails with kCorrupt if the store works but cannot supply this object, and otherwise with
  // kUnavailable.
  [[nodiscard]] virtual Result<TierObject> load(GroupId group, const TierObjectRef& object) = 0;
  // Succeeds if the store may be trusted with the only copy of further records: it has the current
  // version of this sublist, and no rule that expires or archives objects. Blocks like load().
  [[nodiscard]] virtual Result<void> check(GroupId group, const schema::BundleRecord& sublist) = 0;
};

}  // namespace lignum::server
