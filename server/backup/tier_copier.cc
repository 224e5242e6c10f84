#include "server/backup/tier_copier.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/log/column_bundle.h"

namespace lignum::server {

namespace {

// The sidecar is derived from the bundle, which saves a download, and replaces a lost one.
Result<void> put_bundle_copy(net::BackupRepository& to, const Payload& bundle, WallTime version,
                             schema::BundleRecord& record) {
  TRY_ASSIGN(sidecar, storage::write_sidecar(bundle, version));
  TRY_ASSIGN(bundle_name, to.put_data(bundle.bytes()));
  TRY_ASSIGN(sidecar_name, to.put_data(sidecar.bytes()));
  *record.mutable_object() = bundle_name;
  *record.mutable_sidecar() = sidecar_name;
  return {};
}

}  // namespace

Result<schema::BundleRecord> TierCopier::copy(const schema::BundleRecord& sublist) {
  if (!sublist.has_object()) return sublist;
  auto read = deps_.from.bundles_of(deps_.origin.group, sublist);
  if (!read && is_lost_object(read.error())) {
    TRY(deps_.on_damage(read.error()));
    schema::BundleRecord lost = sublist;
    lost.set_damaged(true);
    return lost;
  }
  TRY_ASSIGN(bundles, std::move(read));
  for (std::size_t i = 0; i < bundles.size(); i += kBundlesCopiedAtOnce) {
    TRY(copy_bundles(
        std::span(bundles).subspan(i, std::min(kBundlesCopiedAtOnce, bundles.size() - i))));
  }
  TRY_ASSIGN(copied, deps_.to.put_sublist(deps_.origin, bundles));
  copied.set_damaged(std::ranges::any_of(bundles, &schema::BundleRecord::damaged));
  return copied;
}

// A thread of for_each() has a connection to only one store, so downloads and uploads alternate.
Result<void> TierCopier::copy_bundles(std::span<schema::BundleRecord> bundles) {
  std::vector<Result<std::vector<std::byte>>> read(bundles.size());
  TRY(deps_.from.for_each(bundles.size(), [&](net::BackupRepository& from, std::size_t i) {
    if (bundles[i].has_object()) read[i] = from.get_data(bundles[i].object());
    return Result<void>();
  }));
  std::uint64_t bytes = 0;
  for (std::size_t i = 0; i < bundles.size(); ++i) {
    for (const schema::BundleShard& range : bundles[i].shards()) bytes += range.bytes();
    bundles[i].set_damaged(!read[i]);
    if (read[i]) continue;
    if (!is_lost_object(read[i].error())) TRY(read[i]);
    TRY(deps_.on_damage(read[i].error()));
  }
  TRY(deps_.to.for_each(bundles.size(), [&](net::BackupRepository& to, std::size_t i) {
    if (!bundles[i].has_object() || !read[i]) return Result<void>();
    return put_bundle_copy(to, Payload(*std::move(read[i])), deps_.origin.tier_version, bundles[i]);
  }));
  return deps_.progress(bytes);
}

}  // namespace lignum::server
