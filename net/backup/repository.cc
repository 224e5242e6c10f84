#include "net/backup/repository.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/types.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <memory>
#include "net/backup/backup_crypto.h"
#include "net/backup/bundle.h"
#include "net/backup/sublist.h"
#include "net/backup/verify.h"
#include "net/proto/backup.pb.h"
#include "net/proto/parse_proto.h"
#include "net/tls/cluster_keys.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/base/yield_point.h"
#include "raft/entry.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/format/record_batch.h"
#include "storage/log/column_bundle.h"
#include "storage/object/object_store.h"
#include "storage/text/encoding.h"

namespace lignum::net {

namespace {

constexpr std::size_t kHashBytes = 32;
constexpr std::size_t kClusterDigits = 32;
constexpr std::size_t kDateDigits = 8;
// The tag and the length of the seal, as a protobuf field.
constexpr std::string_view kSealStart = "\x7a\x60";
constexpr std::size_t kSignatureBytes = 64;
constexpr std::size_t kSealBytes = kSealStart.size() + kSignatureBytes + kHashBytes;
// Distinguishes these errors from others with the code kUnsupported. read_bundle() uses it too.
constexpr std::string_view kFromNewerVersion = "was written by a newer version of Lignum";
// The tier marker is a BackupRecord with only `format = 2`. Its name ends with its hash.
constexpr std::string_view kTierMarker = "\x08\x02";
constexpr const char* kTierMarkerName =
    "99991231T-tier-7a53cc5deb60512f3dacacc7695dd5072077c6f4984dbedbff76e27092393b1c";

std::unexpected<Error> from_newer_version(std::string_view path, std::string_view version = {}) {
  const std::string target = version.empty() ? "" : fmt::format(" to {} or later", version);
  return fail(Errc::kUnsupported,
              fmt::format("{} {}; upgrade{} to use it", path, kFromNewerVersion, target));
}

bool is_data_name(std::string_view name) {
  return name.size() == 2 * kHashBytes && is_lowercase_hex(name);
}

std::string hash_of(Bytes bytes) {
  std::string hash(kHashBytes, '\0');
  const std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> context(EVP_MD_CTX_new(),
                                                                   EVP_MD_CTX_free);
  CHECK(context != nullptr && EVP_DigestInit(context.get(), EVP_sha256()) == 1);
  // A whole bundle would keep the core for milliseconds.
  constexpr std::size_t kPieceBytes = std::size_t{32} << 10;
  while (!bytes.empty()) {
    const std::size_t piece = std::min(bytes.size(), kPieceBytes);
    yield_point(piece);
    CHECK(EVP_DigestUpdate(context.get(), bytes.data(), piece) == 1);
    bytes = bytes.subspan(piece);
  }
  CHECK(EVP_DigestFinal(context.get(), reinterpret_cast<unsigned char*>(hash.data()), nullptr) ==
        1);
  return hash;
}

std::vector<std::byte> encode(const google::protobuf::MessageLite& message) {
  std::vector<std::byte> bytes(message.ByteSizeLong());
  CHECK(message.SerializeToArray(bytes.data(), static_cast<int>(bytes.size())));
  return bytes;
}

template <class Message>
Result<Message> decode(Bytes bytes, std::string_view name) {
  Message message;
  if (parse_proto(message, bytes)) return message;
  return fail(Errc::kCorrupt, fmt::format("{} cannot be decoded", name));
}

std::string digest_for_seal(std::string_view location, std::string_view message) {
  const std::string text = fmt::format("{}\n{}", location, message);
  return hash_of(std::as_bytes(std::span(text)));
}

// Returns the bytes of a BackupRecord or an OpenBackup, followed by its seal.
template <class Message>
Result<std::string> encode_sealed(const Message& message, std::string_view location,
                                  const BackupKeys& keys, const BackupSigner& sign) {
  const std::string bytes = message.SerializeAsString();
  const std::string digest = digest_for_seal(location, bytes);
  TRY_ASSIGN(signature, sign(digest));
  if (!BackupSignature{
          .public_key = message.cluster_key(), .digest = digest, .signature = signature}
           .is_valid()) {
    return fail(Errc::kUnavailable, "the cluster's token changed during the backup; try again");
  }
  std::string mac(kHashBytes, '\0');
  if (!message.key_id().empty()) {
    TRY_ASSIGN(key, keys.find(message.key_id()));
    mac = key->authenticate(digest);
  }
  return fmt::format("{}{}{}{}", bytes, kSealStart, signature, mac);
}

// Decodes the result of encode_sealed(). The HMAC is checked only if `keys` has its key.
template <class Message>
Result<Message> decode_sealed(Bytes file, std::string_view path, std::string_view location,
                              const BackupKeys& keys) {
  const auto altered = [path](std::string_view why) {
    return fail(Errc::kCorrupt, fmt::format("{} is corrupt or forged: {}", path, why));
  };
  const std::string_view text = as_text(file);
  if (text.size() < kSealBytes || !text.substr(text.size() - kSealBytes).starts_with(kSealStart)) {
    return altered("it has no signature");
  }
  const std::size_t size = text.size() - kSealBytes;
  TRY_ASSIGN(message, decode<Message>(file.first(size), path));
  const std::string digest = digest_for_seal(location, text.substr(0, size));
  const BackupSignature signature{
      .public_key = message.cluster_key(),
      .digest = digest,
      .signature = text.substr(size + kSealStart.size(), kSignatureBytes)};
  if (!signature.is_valid()) return altered("its signature is invalid");
  // The id appears in messages.
  if (message.key_id().size() > kHashBytes || !is_lowercase_hex(message.key_id())) {
    return altered("the id of its backup key is malformed");
  }
  const auto key = keys.find(message.key_id());
  if (key && CRYPTO_memcmp((*key)->authenticate(digest).data(), file.last(kHashBytes).data(),
                           kHashBytes) != 0) {
    return altered(fmt::format("it was not written with backup key {}", message.key_id()));
  }
  return message;
}

Error named(const Error& error, std::string_view name) {
  return {error.code(), fmt::format("{}: {}", name, error.message())};
}

// Reads an object and applies `check` to it. If the object was deleted, overwritten or made
// unreadable, a noncurrent version that passes the check takes its place.
Result<std::vector<std::byte>> get_checked(storage::ObjectStore& store, const std::string& name,
                                           const CopyableFunction<Result<void>(Bytes)>& check) {
  auto bytes = store.get(name);
  const Result<void> checked = bytes ? check(*bytes) : std::unexpected(bytes.error());
  if (checked) return bytes;
  const Errc code = checked.error().code();
  if (code != Errc::kUnavailable && code != Errc::kCancelled) {
    TRY_ASSIGN(old, store.get_old_version(name, [&](Bytes it) { return check(it).has_value(); }));
    if (old) return *std::move(old);
  }
  return std::unexpected(checked.error());
}

// True if `record` and `shards` describe the same range for every wanted shard, apart from lost
// records.
bool are_same(const schema::BundleRecord& record, const BundleShards& shards,
              const CopyableFunction<bool(ShardKey)>& wanted) {
  const auto is_stored = [&](const schema::BundleShard& stated) {
    return stated.first() + stated.lost() != stated.end() && (!wanted || wanted(key_of(stated)));
  };
  return std::ranges::equal(
      record.shards() | std::views::filter(is_stored), shards,
      [](const schema::BundleShard& stated, const BundleShards::value_type& found) {
        const schema::BundleShard& shard = found.second;
        return key_of(stated) == found.first && stated.first() + stated.lost() == shard.first() &&
               stated.end() == shard.end() &&
               (stated.lost() > 0 || stated.bytes() == shard.bytes());
      });
}

// True if the periods of the list follow each other, from `at` on.
bool is_contiguous(const schema::BundleList& list, WallTime at) {
  for (const schema::BundleRecord& bundle : list.bundles()) {
    if (wall_time(bundle.after_us()) != at || wall_time(bundle.until_us()) <= at) return false;
    at = wall_time(bundle.until_us());
  }
  return true;
}

// True if `sublist` has the period of `record`, and each of its offsets exactly once.
bool matches_record(const schema::BundleList& sublist, const schema::BundleRecord& record) {
  ListCoverage covered;
  for (const schema::BundleRecord& bundle : sublist.bundles()) cover(covered, bundle);
  const auto is_covered = [&](const schema::BundleShard& shard) {
    const ShardCoverage& found = covered[key_of(shard)];
    return !found.doubled && found.first.value() <= shard.first() &&
           found.end.value() == shard.end();
  };
  return !sublist.bundles().empty() && is_contiguous(sublist, wall_time(record.after_us())) &&
         sublist.bundles().rbegin()->until_us() == record.until_us() &&
         std::ranges::none_of(sublist.bundles(), is_sublist) &&
         std::ranges::all_of(record.shards(), is_covered);
}

Result<std::vector<Entry>> decode_column_bundle(GroupId group, const Payload& bytes,
                                                const CopyableFunction<bool(ShardKey)>& wanted) {
  TRY_ASSIGN(segment, storage::open_column_bundle(group, bytes, "corrupt bundle"));
  return storage::read_column_bundle(*segment, wanted);
}

// Divides two or more batches, whose bundle has `stored_bytes`, into at least two parts that
// probably stay below kBundleBytes.
std::vector<std::span<const Entry>> split_batches(std::span<const Entry> batches,
                                                  std::size_t stored_bytes) {
  const std::size_t count = stored_bytes / (kBundleBytes / 8 * 7) + 1;
  std::size_t total = 0;
  for (const Entry& batch : batches) total += batch.payload.size();
  std::vector<std::span<const Entry>> parts;
  std::size_t first = 0;
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < batches.size(); ++i) {
    bytes += batches[i].payload.size();
    if (i == first || bytes * count <= total * (parts.size() + 1)) continue;
    parts.push_back(batches.subspan(first, i - first));
    first = i;
  }
  parts.push_back(batches.subspan(first));
  return parts;
}

}  // namespace

std::string backup_time(WallTime moment) {
  using namespace std::chrono;
  const auto day = floor<days>(moment);
  const year_month_day date(day);
  const hh_mm_ss clock(moment - day);
  return fmt::format("{:04}{:02}{:02}T{:02}{:02}{:02}{:06}Z", static_cast<int>(date.year()),
                     static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()),
                     clock.hours().count(), clock.minutes().count(), clock.seconds().count(),
                     clock.subseconds().count());
}

std::string cluster_name(std::string_view id) { return encode_hex(id); }

std::string cluster_id(std::string_view name) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string id;
  for (std::size_t i = 0; i + 1 < name.size(); i += 2) {
    id += static_cast<char>(kDigits.find(name[i]) * 16 + kDigits.find(name[i + 1]));
  }
  return id;
}

std::string missing_in(const schema::BackupRecord& backup) {
  // The same error may affect hundreds of groups.
  constexpr std::size_t kReasonsMax = 3;
  std::string missing;
  std::size_t reasons = 0;
  for (const schema::GroupBackup& group : backup.groups()) {
    if (group.missing().empty() || ++reasons > kReasonsMax) continue;
    missing += (missing.empty() ? "" : "; ") + group.missing();
  }
  if (reasons > kReasonsMax) missing += fmt::format("; and {} more groups", reasons - kReasonsMax);
  return missing;
}

bool is_complete(const schema::BackupRecord& backup) { return missing_in(backup).empty(); }

WallTime backup_name_time(const schema::BackupRecord& backup) {
  return wall_time(std::max(backup.cutoff_us(), backup.order_us()));
}

WallTime backup_start_time(const schema::BackupRecord& backup) {
  return wall_time(backup.started_us() != 0 ? backup.started_us() : backup.cutoff_us());
}

bool is_corruption(const Error& error) {
  return error.code() == Errc::kCorrupt || error.code() == Errc::kNotFound ||
         (error.code() == Errc::kUnsupported && !is_from_newer_version(error));
}

bool is_from_newer_version(const Error& error) {
  return error.code() == Errc::kUnsupported && error.message().contains(kFromNewerVersion);
}

Result<std::vector<std::string>> BackupRepository::clusters(storage::ObjectStore& store) {
  TRY_ASSIGN(names, store.directories());
  std::erase_if(names, [](const std::string& name) {
    return name.size() != kClusterDigits || !is_lowercase_hex(name);
  });
  return names;
}

std::string BackupRepository::path_of(Part part) const {
  constexpr std::array<std::string_view, 6> kNames = {"data",  "backups", "open",
                                                      "holds", "tier",    "retention"};
  return fmt::format("{}/{}", cluster_, kNames.at(static_cast<std::size_t>(part)));
}

Result<storage::StoredObjects> BackupRepository::objects(Part part) {
  TRY_ASSIGN(found, store_.list(path_of(part)));
  // Foreign files are neither read nor deleted.
  std::erase_if(found, [part](const storage::StoredObjects::value_type& each) {
    const std::string& name = each.first;
    if (part == Part::kData) return !is_data_name(name);
    if (part == Part::kRetention) return !parse_integer<std::uint32_t>(name);
    if (part == Part::kHolds) return name.size() != kClusterDigits || !is_lowercase_hex(name);
    return name == kTierMarkerName || name.find('T') != kDateDigits ||
           !is_lowercase_hex(name.substr(0, kDateDigits));
  });
  return found;
}

Result<storage::StoredObject> BackupRepository::find(Part part, const std::string& name) {
  return store_.find(path_of(part) + "/" + name);
}

Result<void> BackupRepository::remove(Part part, const std::string& name) {
  return store_.remove(path_of(part) + "/" + name);
}

Result<void> BackupRepository::lock(const schema::ObjectName& object, WallTime until) {
  return store_.lock(path_of(object), until);
}

Result<void> BackupRepository::for_each(
    std::size_t count, const CopyableFunction<Result<void>(BackupRepository&, std::size_t)>& work) {
  return store_.for_each(count, [&](storage::ObjectStore& store, std::size_t i) {
    BackupRepository repository(store, cluster_, keys_);
    return work(repository, i);
  });
}

Result<bool> BackupRepository::has_tier_marker() {
  TRY_ASSIGN(written, tier_marker_time());
  return written.has_value();
}

Result<std::optional<WallTime>> BackupRepository::tier_marker_time() {
  const auto found = find(Part::kBackups, kTierMarkerName);
  if (found) return found->written;
  if (found.error().code() == Errc::kNotFound) return std::nullopt;
  return std::unexpected(found.error());
}

Result<void> BackupRepository::put_tier_marker() {
  return put_file(Part::kBackups, kTierMarkerName, kTierMarker);
}

Result<void> BackupRepository::remove_tier_marker() {
  TRY(remove(Part::kTier, kTierHeadFile));
  return remove(Part::kBackups, kTierMarkerName);
}

Result<std::optional<std::string>> BackupRepository::file(Part part, const std::string& name) {
  const auto bytes = store_.get(path_of(part) + "/" + name);
  if (!bytes && bytes.error().code() == Errc::kNotFound) return std::nullopt;
  TRY(bytes);
  return std::string(reinterpret_cast<const char*>(bytes->data()), bytes->size());
}

Result<void> BackupRepository::put_file(Part part, const std::string& name,
                                        std::string_view content) {
  return store_.put(path_of(part) + "/" + name, std::as_bytes(std::span(content)));
}

Result<std::unique_ptr<BackupRepository>> BackupRepository::parent() {
  // Only a forged file can form a cycle.
  constexpr int kGenerationsMax = 8;
  TRY_ASSIGN(text, file(Part::kTier, kTierParentFile));
  if (!text) return nullptr;
  const std::string cluster = text->substr(0, kClusterDigits);
  if (text->size() <= kClusterDigits || !is_lowercase_hex(cluster) ||
      generation_ == kGenerationsMax)
    return parent_unavailable(Error(Errc::kCorrupt, "the reference to it is corrupt"));
  const auto store = store_.other(text->substr(kClusterDigits + 1));
  if (!store) return parent_unavailable(store.error());
  auto parent = std::make_unique<BackupRepository>(**store, cluster, keys_);
  parent->generation_ = generation_ + 1;
  return parent;
}

std::unexpected<Error> BackupRepository::parent_unavailable(const Error& why) const {
  return fail(
      why.code() == Errc::kCancelled ? why.code() : Errc::kUnavailable,
      fmt::format(
          "cannot read the location from which this tier is being copied: {0}. If it has moved, "
          "correct the URL in {1}/{2}; if it is gone for good, delete that file",
          why.message(), path_of(Part::kTier), kTierParentFile));
}

Result<storage::StoredObjects> BackupRepository::all_data() {
  storage::StoredObjects all;
  const auto add = [&all](const std::string& name, const storage::StoredObject& object) {
    all[name] = object;
  };
  TRY(scan_all_data(add));
  return all;
}

Result<void> BackupRepository::scan_all_data(const storage::ObjectStore::Visitor& visit) {
  bool is_empty = true;
  const auto pass = [&](const std::string& name, const storage::StoredObject& object) {
    // Foreign files are neither read nor deleted.
    if (!is_data_name(name)) return;
    is_empty = false;
    visit(name, object);
  };
  // The parent comes first, because it is dropped once its objects are here.
  TRY_ASSIGN(older, parent());
  if (older) TRY(older->scan_all_data(pass));
  // A disk that is not mounted must not look as if nothing were left to copy.
  if (older && is_empty) return parent_unavailable(Error(Errc::kNotFound, "it is empty"));
  return store_.scan(path_of(Part::kData), pass);
}

Result<std::vector<std::string>> BackupRepository::backups() {
  TRY_ASSIGN(found, objects(Part::kBackups));
  std::vector<std::string> names;
  for (const auto& [name, object] : found) names.push_back(name);
  std::ranges::reverse(names);
  return names;
}

Result<schema::BackupRecord> BackupRepository::backup(const std::string& name) {
  TRY_ASSIGN(record, unchecked_backup(name));
  const auto checked = check_record(record);
  if (checked || checked.error().code() != Errc::kUnsupported) return record;
  return from_newer_version(path_of(Part::kBackups) + "/" + name, record.min_version());
}

Result<schema::BackupRecord> BackupRepository::unchecked_backup(const std::string& name) {
  const std::string path = path_of(Part::kBackups) + "/" + name;
  std::string hash;
  TRY_ASSIGN(bytes, get_checked(store_, path, [&](Bytes found) -> Result<void> {
               hash = encode_hex(hash_of(found));
               if (name.ends_with("-" + hash)) return {};
               return fail(Errc::kCorrupt,
                           fmt::format("{} is corrupt: its hash is {}", path, hash));
             }));
  // The hash rules out corruption, so a newer format is recognized even if its seal is not.
  const auto unsealed = decode<schema::BackupRecord>(bytes, path);
  if (unsealed && unsealed->format() > kBackupFormat)
    return from_newer_version(path, unsealed->min_version());
  TRY_ASSIGN(backup,
             decode_sealed<schema::BackupRecord>(bytes, path, path_of(Part::kBackups), keys_));
  if (name != backup_time(backup_name_time(backup)) + "-" + hash) {
    return fail(Errc::kCorrupt, fmt::format("{} was renamed: its backup time is {}", path,
                                            backup_time(backup_name_time(backup))));
  }
  return backup;
}

Result<std::string> BackupRepository::put_backup(const schema::BackupRecord& backup,
                                                 const BackupSigner& sign) {
  TRY_ASSIGN(sealed, encode_sealed(backup, path_of(Part::kBackups), keys_, sign));
  const Bytes bytes = std::as_bytes(std::span(sealed));
  std::string name =
      fmt::format("{}-{}", backup_time(backup_name_time(backup)), encode_hex(hash_of(bytes)));
  TRY(store_.put(path_of(Part::kBackups) + "/" + name, bytes));
  return name;
}

std::string BackupRepository::name_of(const schema::ObjectName& object) {
  return encode_hex(object.sha256());
}

std::string BackupRepository::path_of(const schema::ObjectName& object) const {
  return path_of(Part::kData) + "/" + name_of(object);
}

Result<schema::ObjectName> BackupRepository::put_data(Bytes bytes) {
  schema::ObjectName object;
  std::vector<std::byte> encrypted;
  if (!keys_.encryption.empty()) {
    encrypted = keys_.encryption.front().encrypt(bytes);
    bytes = encrypted;
    object.set_key_id(keys_.writing_id());
  }
  // A store would accept the object but refuse to read it, so the backup could not be restored.
  if (bytes.size() > storage::kObjectBytesMax) {
    return fail(Errc::kTooLarge,
                fmt::format("a group's list of bundles or its state exceeds the limit of {} MiB "
                            "for a backup object; trim streams, or delete them with --now",
                            storage::kObjectBytesMax >> 20U));
  }
  object.set_sha256(hash_of(bytes));
  object.set_bytes(bytes.size());
  TRY(store_.put(path_of(object), bytes));
  TRY_ASSIGN(stored, store_.find(path_of(object)));
  object.set_written_us(to_micros(stored.written));
  return object;
}

Result<std::vector<std::byte>> BackupRepository::get_data(const schema::ObjectName& object) {
  const std::string name = path_of(object);
  auto stored = get_checked(store_, name, [&](Bytes bytes) -> Result<void> {
    if (bytes.size() == object.bytes() && hash_of(bytes) == object.sha256()) return {};
    return fail(Errc::kCorrupt, bytes.size() == object.bytes()
                                    ? fmt::format("{} is corrupt: checksum mismatch", name)
                                    : fmt::format("{} is corrupt: it has {} bytes instead of {}",
                                                  name, bytes.size(), object.bytes()));
  });
  if (!stored && stored.error().code() == Errc::kNotFound) {
    TRY_ASSIGN(older, parent());
    if (older) return older->get_data(object);
  }
  if (!stored || object.key_id().empty()) return stored;
  const auto key = keys_.find(object.key_id());
  auto plaintext = key ? (*key)->decrypt(*stored) : std::unexpected(key.error());
  if (!plaintext) return std::unexpected(named(plaintext.error(), name));
  return plaintext;
}

Result<schema::ObjectName> BackupRepository::put_state(const schema::GroupState& state) {
  return put_data(encode(state));
}

Result<schema::ObjectName> BackupRepository::put_list(const schema::BundleList& list) {
  return put_data(encode(list));
}

Result<schema::GroupState> BackupRepository::state(const schema::GroupBackup& group) {
  TRY_ASSIGN(bytes, get_data(group.state()));
  const std::string name = path_of(group.state());
  TRY_ASSIGN(state, decode<schema::GroupState>(bytes, name));
  if (state.group() == group.group()) return state;
  return fail(Errc::kCorrupt, fmt::format("{} belongs to another group", name));
}

Result<schema::BundleList> BackupRepository::list(const schema::GroupBackup& group) {
  TRY_ASSIGN(bytes, get_data(group.list()));
  const std::string name = path_of(group.list());
  TRY_ASSIGN(list, decode<schema::BundleList>(bytes, name));
  if (list.group() != group.group()) {
    return fail(Errc::kCorrupt, fmt::format("{} belongs to another group", name));
  }
  if (is_contiguous(list, WallTime())) return list;
  return fail(Errc::kCorrupt, fmt::format("{}: its bundles are not contiguous", name));
}

Result<std::vector<Entry>> BackupRepository::bundle(
    GroupId group, const schema::BundleRecord& record,
    const CopyableFunction<bool(ShardKey)>& wanted) {
  const std::string name = path_of(record.object());
  TRY_ASSIGN(bytes, get_data(record.object()));
  auto batches = record.has_sidecar()
                     ? decode_column_bundle(group, Payload(std::move(bytes)), wanted)
                     : read_bundle(group, bytes);
  if (!batches) return std::unexpected(named(batches.error(), name));
  BundleShards shards;
  for (const Entry& batch : *batches) {
    if (batch.payload.size() < kBatchHeaderBytes) {
      return fail(Errc::kCorrupt, fmt::format("{} contains an invalid batch", name));
    }
    record_batch_range(shards, batch.header);
  }
  const bool in_time =
      batches->empty() || (batches->front().header.append_time > wall_time(record.after_us()) &&
                           batches->back().header.append_time <= wall_time(record.until_us()));
  if (in_time && are_same(record, shards, record.has_sidecar() ? wanted : nullptr)) return batches;
  return fail(Errc::kCorrupt, fmt::format("{} does not match its entry in the bundle list", name));
}

Result<BackupRepository::Bundles> BackupRepository::bundles_of(GroupId group,
                                                               const schema::BundleRecord& record) {
  if (!is_sublist(record)) return Bundles{record};
  auto bytes = get_data(record.object());
  // A store may report its own damage to one object as an internal error.
  if (!bytes && bytes.error().code() != Errc::kCancelled) {
    const Errc code = bytes.error().code();
    auto copy = get_data(record.copy());
    // The sublist counts as lost only if neither copy may come back.
    if (copy || code == Errc::kNotFound || code == Errc::kCorrupt) bytes = std::move(copy);
  }
  TRY(bytes);
  const std::string name = path_of(record.object());
  TRY_ASSIGN(sublist, decode<schema::BundleList>(*bytes, name));
  if (sublist.group() != group.value() || !matches_record(sublist, record)) {
    return fail(Errc::kCorrupt,
                fmt::format("{} does not match its entry in the bundle list", name));
  }
  return Bundles(std::make_move_iterator(sublist.mutable_bundles()->begin()),
                 std::make_move_iterator(sublist.mutable_bundles()->end()));
}

Result<schema::ObjectName> BackupRepository::put_and_read_back(Bytes bytes) {
  auto object = put_data(bytes);
  const auto read = object ? get_data(*object) : std::unexpected(object.error());
  if (read) return object;
  // The caller must not conclude that an older object is damaged.
  return fail(is_corruption(read.error()) ? Errc::kIo : read.error().code(),
              read.error().message());
}

Result<BackupRepository::Bundles> BackupRepository::put_bundles(Origin origin,
                                                                std::span<const Entry> batches,
                                                                WallTime after, WallTime until) {
  schema::BundleRecord record;
  record.set_after_us(to_micros(after));
  record.set_until_us(to_micros(until));
  if (batches.empty()) return Bundles{record};
  CHECK(batches.front().header.append_time > after && batches.back().header.append_time <= until);
  TRY_ASSIGN(bundle, storage::write_column_bundle(origin.group, origin.tier_version, batches,
                                                  columns::key_extractor()));
  if (bundle.size() > kBundleBytes && batches.size() > 1) {
    const auto parts = split_batches(batches, bundle.size());
    bundle = {};
    Bundles all;
    for (const auto& part : parts) {
      const WallTime end = &part == &parts.back() ? until : part.back().header.append_time;
      TRY_ASSIGN(some, put_bundles(origin, part, std::exchange(after, end), end));
      all.insert(all.end(), some.begin(), some.end());
    }
    return all;
  }
  TRY_ASSIGN(sidecar, storage::write_sidecar(bundle, origin.tier_version));
  TRY_ASSIGN(bundle_name, put_and_read_back(bundle.bytes()));
  TRY_ASSIGN(sidecar_name, put_and_read_back(sidecar.bytes()));
  *record.mutable_object() = bundle_name;
  *record.mutable_sidecar() = sidecar_name;
  record.set_batches(batches.size());
  for (const auto& [key, range] : column_bundle_ranges(batches)) *record.add_shards() = range;
  return Bundles{record};
}

Result<schema::ObjectName> BackupRepository::put_sidecar(Origin origin,
                                                         const schema::ObjectName& bundle) {
  TRY_ASSIGN(bytes, get_data(bundle));
  TRY_ASSIGN(sidecar, storage::write_sidecar(Payload(std::move(bytes)), origin.tier_version));
  return put_and_read_back(sidecar.bytes());
}

Result<schema::BundleRecord> BackupRepository::put_sublist(
    Origin origin, std::span<const schema::BundleRecord> bundles) {
  schema::BundleList sublist;
  sublist.set_group(origin.group.value());
  sublist.set_tier_version_us(to_micros(origin.tier_version));
  sublist.mutable_bundles()->Add(bundles.begin(), bundles.end());
  schema::BundleRecord record = merge_bundles(bundles);
  if (!matches_record(sublist, record)) {
    return fail(Errc::kCorrupt,
                fmt::format("group {}: its bundles are not contiguous", sublist.group()));
  }
  TRY_ASSIGN(object, put_and_read_back(encode(sublist)));
  sublist.set_is_copy(true);
  TRY_ASSIGN(copy, put_and_read_back(encode(sublist)));
  *record.mutable_object() = object;
  *record.mutable_copy() = copy;
  return record;
}

Result<schema::OpenBackup> BackupRepository::open_backup(const std::string& name) {
  const std::string path = path_of(Part::kOpen) + "/" + name;
  TRY_ASSIGN(bytes, store_.get(path));
  TRY_ASSIGN(open, decode_sealed<schema::OpenBackup>(bytes, path, path, keys_));
  if (open.format() > kBackupFormat) return from_newer_version(path);
  return open;
}

Result<void> BackupRepository::check_open_versions(const storage::StoredObjects& files) {
  for (const auto& [name, file] : files) {
    const auto open = open_backup(name);
    if (!open && !is_corruption(open.error())) return std::unexpected(open.error());
  }
  return {};
}

Result<void> BackupRepository::put_open(const std::string& name, const schema::OpenBackup& open,
                                        const BackupSigner& sign) {
  const std::string path = path_of(Part::kOpen) + "/" + name;
  TRY_ASSIGN(sealed, encode_sealed(open, path, keys_, sign));
  return store_.put(path, std::as_bytes(std::span(sealed)));
}

ShardKey key_of(const schema::BundleShard& shard) {
  return {.stream = StreamId(shard.stream()), .shard = ShardNumber(shard.shard())};
}

ShardKey key_of(const schema::ShardEnd& shard) {
  return {.stream = StreamId(shard.stream()), .shard = ShardNumber(shard.shard())};
}

void cover(ListCoverage& covered, const schema::BundleRecord& bundle) {
  for (const schema::BundleShard& shard : bundle.shards()) {
    const auto [at, is_new] = covered.try_emplace(key_of(shard));
    if (shard.first() < at->second.end.value()) at->second.doubled = true;
    if (is_new || at->second.end.value() != shard.first()) at->second.first = Offset(shard.first());
    at->second.end = Offset(shard.end());
  }
}

Result<void> check_coverage(const schema::BundleList& list, const schema::GroupState& state) {
  ListCoverage covered;
  for (const schema::BundleRecord& bundle : list.bundles()) cover(covered, bundle);
  for (const schema::ShardEnd& shard : state.shards()) {
    const auto found = covered.find(key_of(shard));
    if (found != covered.end() && found->second.doubled) {
      return fail(Errc::kCorrupt, fmt::format("group {}: shard {}/{} has duplicate records",
                                              state.group(), shard.stream(), shard.shard()));
    }
    if (shard.start() == shard.next()) continue;
    if (found != covered.end() && found->second.first.value() <= shard.start() &&
        found->second.end.value() == shard.next()) {
      continue;
    }
    return fail(Errc::kCorrupt, fmt::format("group {}: records of shard {}/{} are missing",
                                            state.group(), shard.stream(), shard.shard()));
  }
  return {};
}

}  // namespace lignum::net
