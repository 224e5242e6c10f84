#pragma once

// Reads and writes one cluster's backups in an object store, for backup, restore, verification and
// expiry. For each Raft group, a backup has a GroupState (the group's state machine), bundles
// (objects with compressed record batches), and a BundleList that names the bundles. A BackupRecord
// is the manifest of a finished backup; an OpenBackup protects the objects of an unfinished one
// from deletion. The layout is:
//
//     CLUSTER/data/SHA256            bundles (bundle.h), and messages of net/proto/backup.proto:
//                                    GroupState and BundleList
//     CLUSTER/backups/TIME-SHA256    BackupRecord: one backup. Written last
//     CLUSTER/open/TIME[-GROUP]      OpenBackup
//     CLUSTER/tier/head              TierHead: the copy of the cluster that may use the tier
//     CLUSTER/tier/parent            see parent(); "CLUSTER URL"
//     CLUSTER/holds/HEIR             an unsealed BackupRecord whose objects another cluster needs
//     CLUSTER/retention/NODE         its backup.retention; microseconds, in decimal
//
// Format 2 is for clusters that offload records to the store, which is then called their tier. It
// has other bundles, with sidecars (storage/log/column_bundle.h), and sublists (sublist.h).
//
// CLUSTER is the cluster ID and SHA256 the hash of the object's bytes, both in hexadecimal. TIME is
// the backup's cutoff time (the append time up to which it has records) in UTC, adjusted to be
// later than that of the previous backup.
//
// With a backup key (a secret of the operator), the objects in data/ are encrypted
// (backup_crypto.h). The objects in backups/ and open/ end with a seal, which authenticates them
// and is encoded as field 15 of their message:
//
//     0x7a 0x60 | signature by `cluster_key` (64 bytes) | HMAC by key `key_id`, or zeros (32 bytes)
//
// `cluster_key` (the cluster's public key) and `key_id` (the ID of the backup key) are fields of
// the same message. The signature and the HMAC both cover the SHA-256 of "CLUSTER/backups" or
// "CLUSTER/open/NAME", a line feed and the message.
//
// The names, the seal and the field `format` must stay as they are in all later formats, so that
// every version can tell a newer backup from a corrupt one.

#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/backup/backup_crypto.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/object/object_store.h"

namespace lignum::net {

// The format that version 1.0 reads, and the newest format that this version reads.
inline constexpr std::uint32_t kFirstBackupFormat = 1;
inline constexpr std::uint32_t kBackupFormat = 2;

inline constexpr const char* kTierHeadFile = "head";
inline constexpr const char* kTierParentFile = "parent";

// Formats a time for use in a backup name, such as "20261222T115252123456Z".
[[nodiscard]] std::string backup_time(WallTime moment);
// cluster_name() converts a binary cluster ID to its hexadecimal directory name, as returned by
// BackupRepository::clusters(). cluster_id() is the inverse.
[[nodiscard]] std::string cluster_name(std::string_view id);
[[nodiscard]] std::string cluster_id(std::string_view name);
// Describes the records missing from a backup. Returns "" if the backup is complete.
[[nodiscard]] std::string missing_in(const schema::BackupRecord& backup);
[[nodiscard]] bool is_complete(const schema::BackupRecord& backup);
// Returns the time in the backup's name, which orders backups.
[[nodiscard]] WallTime backup_name_time(const schema::BackupRecord& backup);
// When a backup began, by the clock of the store.
[[nodiscard]] WallTime backup_start_time(const schema::BackupRecord& backup);

// True if a BackupRepository error concerns the object itself: it is corrupt, missing, archived (in
// a storage class that cannot be read directly), or encrypted with an unknown key.
[[nodiscard]] bool is_corruption(const Error& error);
// True if the object is from a newer version of Lignum. It is not corrupt, and may reference any
// object in data/. Errors of neither kind are store failures and say nothing about the object.
[[nodiscard]] bool is_from_newer_version(const Error& error);

// Has the cluster sign `digest` with its private key, and returns the signature.
// ClusterReader::sign() is such a function.
using BackupSigner = CopyableFunction<Result<std::string>(const std::string& digest)>;

// Reads and writes the objects of one cluster. Every read verifies size, hash and encoding. Errors
// name the object: kCorrupt if it is corrupt, kNotFound if it is missing, kUnsupported if it is
// archived, from a newer version, or encrypted with an unknown key.
//
// A seal is checked against the keys named in its own message, which a forger can choose. Callers
// that rely on the content must also compare those keys with trusted ones; see BackupKeys::check().
class BackupRepository {
 public:
  // `cluster` is the cluster's directory name. `store` must outlive this object.
  BackupRepository(storage::ObjectStore& store, std::string cluster, BackupKeys keys = {})
      : store_(store), cluster_(std::move(cluster)), keys_(std::move(keys)) {}

  // Returns the names of the cluster directories in a store.
  [[nodiscard]] static Result<std::vector<std::string>> clusters(storage::ObjectStore& store);
  [[nodiscard]] const std::string& cluster() const { return cluster_; }
  [[nodiscard]] const BackupKeys& keys() const { return keys_; }

  // Calls `work` for each number below `count`, as ObjectStore::for_each() does: possibly on
  // several threads. It must use only the repository that it is given.
  [[nodiscard]] Result<void> for_each(
      std::size_t count,
      const CopyableFunction<Result<void>(BackupRepository&, std::size_t)>& work);

  // The marker says that the directory holds a tier. It must be written before the first object of
  // the tier. It lies in backups/, where version 1.0 takes it for the newest backup, of a newer
  // format, and therefore writes and deletes nothing. objects() and backups() leave it out.
  [[nodiscard]] Result<bool> has_tier_marker();
  // Returns when the marker was last written, by the store's clock; nullopt if there is none.
  [[nodiscard]] Result<std::optional<WallTime>> tier_marker_time();
  [[nodiscard]] Result<void> put_tier_marker();
  // Also removes the other files that describe the tier.
  [[nodiscard]] Result<void> remove_tier_marker();

  // A restored cluster reads the objects that it has not copied yet from the directory of its
  // backup, its parent (inherit_tier()). Returns null if there is none. Fails with kUnavailable
  // if the parent's location cannot be opened, because its objects may still exist.
  [[nodiscard]] Result<std::unique_ptr<BackupRepository>> parent();
  // Lists data/ together with that of the parent.
  [[nodiscard]] Result<storage::StoredObjects> all_data();
  // The same, as ObjectStore::scan(). If a name is passed twice, the later call counts.
  [[nodiscard]] Result<void> scan_all_data(const storage::ObjectStore::Visitor& visit);

  // Returns the backup names, newest first.
  [[nodiscard]] Result<std::vector<std::string>> backups();
  // Reads the manifest with this name, which comes from backups(). It is from a newer version if
  // its format is above kBackupFormat, or if check_record() (verify.h) says so.
  [[nodiscard]] Result<schema::BackupRecord> backup(const std::string& name);
  // As backup(), but without check_record(). The caller may understand only part of the backup.
  [[nodiscard]] Result<schema::BackupRecord> unchecked_backup(const std::string& name);
  // Signs and writes the manifest, and returns its name. Fails with kUnavailable if the signature
  // from `sign` does not match `backup.cluster_key`.
  [[nodiscard]] Result<std::string> put_backup(const schema::BackupRecord& backup,
                                               const BackupSigner& sign);

  // A Part selects one of the directories above. In that directory, objects()
  // lists the objects, find() returns the metadata of one, and remove() deletes one.
  enum class Part : std::uint8_t { kData, kBackups, kOpen, kHolds, kTier, kRetention };
  [[nodiscard]] Result<storage::StoredObjects> objects(Part part);
  [[nodiscard]] Result<storage::StoredObject> find(Part part, const std::string& name);
  [[nodiscard]] Result<void> remove(Part part, const std::string& name);
  // These read and write an object that is neither hashed nor sealed. A missing one is nullopt.
  [[nodiscard]] Result<std::optional<std::string>> file(Part part, const std::string& name);
  [[nodiscard]] Result<void> put_file(Part part, const std::string& name, std::string_view content);

  // Returns the name in data/ of the object that `object` refers to, for find() and remove().
  [[nodiscard]] static std::string name_of(const schema::ObjectName& object);
  // Reads an object in data/, or else in that of the parent, and decrypts it if necessary.
  [[nodiscard]] Result<std::vector<std::byte>> get_data(const schema::ObjectName& object);
  // Asks the store to protect the object from deletion until `until` (ObjectStore::lock()).
  [[nodiscard]] Result<void> lock(const schema::ObjectName& object, WallTime until);
  // These three write an object to data/ and return a reference to it, which includes its hash and
  // size.
  [[nodiscard]] Result<schema::ObjectName> put_data(Bytes bytes);
  [[nodiscard]] Result<schema::ObjectName> put_state(const schema::GroupState& state);
  [[nodiscard]] Result<schema::ObjectName> put_list(const schema::BundleList& list);

  // Reads the state of a group in a backup.
  [[nodiscard]] Result<schema::GroupState> state(const schema::GroupBackup& group);
  // Reads the bundle list of a group in a backup, and checks that the bundles' time ranges are
  // contiguous.
  [[nodiscard]] Result<schema::BundleList> list(const schema::GroupBackup& group);
  // Returns a bundle's batches in append time order, after checking them against the list entry
  // `record`, which must name a bundle of either format. If `wanted` is set, a bundle of format 2
  // yields only those shards.
  [[nodiscard]] Result<std::vector<Entry>> bundle(
      GroupId group, const schema::BundleRecord& record,
      const CopyableFunction<bool(ShardKey)>& wanted = nullptr);

  using Bundles = std::vector<schema::BundleRecord>;
  // Returns the bundles that an entry of a group's list stands for. A sublist is read from either
  // copy, and checked against `record`. Any other entry stands for itself.
  [[nodiscard]] Result<Bundles> bundles_of(GroupId group, const schema::BundleRecord& record);

  // The next three write objects of format 2, and read them back; kIo if that finds them missing or
  // corrupt. Each object contains the tier version, so that it never gets the name of one that an
  // earlier backup may be deleting.
  struct Origin {
    GroupId group;
    WallTime tier_version;
  };
  // Writes the batches of the period (after, until] as a bundle with its sidecar, or as several if
  // one would exceed kBundleBytes in the store. Without batches, returns one record without an
  // object. BundleShard::erased is left to the caller.
  [[nodiscard]] Result<Bundles> put_bundles(Origin origin, std::span<const Entry> batches,
                                            WallTime after, WallTime until);
  // Writes a new sidecar for a bundle in the store.
  [[nodiscard]] Result<schema::ObjectName> put_sidecar(Origin origin,
                                                       const schema::ObjectName& bundle);
  // Writes both copies of a sublist of at least one bundle, and returns its record. kCorrupt if the
  // periods are not contiguous, or if an offset occurs twice.
  [[nodiscard]] Result<schema::BundleRecord> put_sublist(
      Origin origin, std::span<const schema::BundleRecord> bundles);

  // open_backup() reads the object `name` in open/, which describes an unfinished backup.
  // put_open() seals and writes such an object.
  [[nodiscard]] Result<schema::OpenBackup> open_backup(const std::string& name);
  [[nodiscard]] Result<void> put_open(const std::string& name, const schema::OpenBackup& open,
                                      const BackupSigner& sign);
  // Fails if one of `files`, which come from objects(Part::kOpen), is from a newer version, or if
  // the store fails.
  [[nodiscard]] Result<void> check_open_versions(const storage::StoredObjects& files);

 private:
  [[nodiscard]] std::unexpected<Error> parent_unavailable(const Error& why) const;
  [[nodiscard]] Result<schema::ObjectName> put_and_read_back(Bytes bytes);
  [[nodiscard]] std::string path_of(Part part) const;
  [[nodiscard]] std::string path_of(const schema::ObjectName& object) const;

  storage::ObjectStore& store_;
  const std::string cluster_;
  const BackupKeys keys_;
  // The number of calls of parent() that have led to this repository.
  int generation_ = 0;
};

// The last contiguous offset range [first, end) of a shard that a bundle list covers.
struct ShardCoverage {
  Offset first;
  Offset end;
  // True if an offset appears in two bundles, which then come from diverged versions of the shard's
  // log.
  bool doubled = false;
};
using ListCoverage = std::map<ShardKey, ShardCoverage>;
// Extends `covered` by a bundle, which must follow those added before.
void cover(ListCoverage& covered, const schema::BundleRecord& bundle);
[[nodiscard]] ShardKey key_of(const schema::BundleShard& shard);
[[nodiscard]] ShardKey key_of(const schema::ShardEnd& shard);

// Checks that a list contains each record that the group's state retains, the offsets [start, next)
// of each shard, exactly once. The error names the first shard that fails the check.
[[nodiscard]] Result<void> check_coverage(const schema::BundleList& list,
                                          const schema::GroupState& state);

}  // namespace lignum::net
