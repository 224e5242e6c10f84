#pragma once

// Stream policies, saved searches, ingest rules, cluster settings, and the markers with which
// `logctl apply` records the set that an object belongs to (docs/design/0065-documents.md).
//
// Part of the cluster metadata (meta_state.h) and changed only by its commands. The table checks
// what concurrent requests could violate together: the limits, and that a document has not changed
// since it was read. It parses no queries, so that a new version of the query language cannot make
// replicas disagree. server/service/document_requests.h validates and authorizes.

#include <array>
#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "storage/node/state_store.h"

namespace lignum::server {

// The state machine enforces these limits, so a change needs a new feature level. The first is for
// the encoding of a document without its time.
inline constexpr std::size_t kDocumentBytesMax = 4096;
inline constexpr std::size_t kIngestRulesOnStreamMax = 8;
inline constexpr std::size_t kIngestRulePatternsMax = 64;

struct DocumentKindInfo {
  // The name of the list in JSON, in routes and in the IDs of markers.
  std::string_view list;
  // For messages.
  std::string_view noun;
  // Each kind has its own limit, so that searches cannot crowd out rules.
  std::size_t count_max = 0;
};
// Indexed by schema::Document::Kind.
inline constexpr std::array<DocumentKindInfo, 5> kDocumentKinds = {
    {{.list = "policies", .noun = "policy", .count_max = 1000},
     {.list = "searches", .noun = "search", .count_max = 2000},
     {.list = "ingest_rules", .noun = "ingest rule", .count_max = 100},
     {.list = "markers", .noun = "marker", .count_max = 10'000},
     {.list = "settings", .noun = "setting", .count_max = 100}}};

// `kind` must be valid.
[[nodiscard]] inline const DocumentKindInfo& info_of(schema::Document::Kind kind) {
  return kDocumentKinds.at(static_cast<std::size_t>(kind));
}
// Returns the kind with this DocumentKindInfo::list.
[[nodiscard]] std::optional<schema::Document::Kind> document_kind_of(std::string_view list);

// The documents of one kind, by document_id().
using Documents = std::map<std::string, std::shared_ptr<const schema::Document>, std::less<>>;

// An immutable snapshot of the table. No pointer is null. A kind keeps its pointer until one of its
// documents changes, so a cache can compare that.
struct DocumentSet {
  std::shared_ptr<const Documents> policies = std::make_shared<const Documents>();
  std::shared_ptr<const Documents> searches = std::make_shared<const Documents>();
  std::shared_ptr<const Documents> ingest_rules = std::make_shared<const Documents>();
  std::shared_ptr<const Documents> markers = std::make_shared<const Documents>();
  std::shared_ptr<const Documents> settings = std::make_shared<const Documents>();

  [[nodiscard]] const Documents& of(schema::Document::Kind kind) const;
  // Returns null if there is no such document.
  [[nodiscard]] const schema::Document* find(schema::Document::Kind kind,
                                             std::string_view id) const;
  // Returns the value of a cluster setting (storage/text/cluster_settings.h); empty if it has none.
  [[nodiscard]] std::string_view setting(std::string_view name) const;
};

// Returns OWNER/NAME, or the name of a document without an owner.
[[nodiscard]] std::string document_id(const schema::Document& document);

// The object that a marker belongs to. The marker's ID is LIST/ID, such as "alerts/errors".
struct MarkedObject {
  std::string_view list;
  std::string_view id;

  // The result points into `marker_id`.
  [[nodiscard]] static MarkedObject of(std::string_view marker_id);
  [[nodiscard]] std::string marker_id() const;
};

// True if `pattern`, which is a name or PREFIX*, matches the stream `name`. If `name` is itself
// such a pattern, true if `pattern` matches all of its streams. Nothing matches an internal stream.
[[nodiscard]] bool pattern_covers(std::string_view pattern, std::string_view name);
// True if one of the ingest rule's patterns covers `stream`.
[[nodiscard]] bool applies_to(const schema::Document& rule, std::string_view stream);

// Completes the `settings` of a request for the new stream `name`. Each missing one comes from the
// most specific policy that has it, and stays missing if there is none. A policy can only raise
// the limits of a topic with cleanup.policy=compact,delete above the defaults `of_node`.
[[nodiscard]] net::StreamSettings with_policies(net::StreamSettings settings,
                                                const Documents& policies, std::string_view name,
                                                const net::StreamDefaults& of_node = {});

// Checks the size of `document`, and that `others`, which have its kind, leave room for it. Fails
// with kInvalidArgument.
[[nodiscard]] Result<void> check_document_fits(const schema::Document& document,
                                               const Documents& others);

class DocumentTable {
 public:
  // A document is saved under this prefix, its kind as a digit, and its ID.
  static constexpr char kPrefix = 'd';
  using Visitor = CopyableFunction<void(std::string_view key, std::string_view value)>;
  using Exists = CopyableFunction<bool(std::string_view name)>;

  // `now` is the append time of the command's entry, and the document's kind must be valid. Changes
  // nothing on failure: kInvalidArgument, or kOffsetMismatch if the document has changed since it
  // was read.
  Result<void> apply(const schema::DocumentCommand& command, WallTime now);
  // Removes the marker of an object that was deleted, if it has one.
  void unmark(const MarkedObject& object);
  // Removes the searches and markers of the users and roles that no longer exist.
  void forget_removed_users(const Exists& user_exists);

  [[nodiscard]] bool contains(schema::Document::Kind kind, std::string_view id) const;
  // The newest snapshot; never null.
  [[nodiscard]] std::shared_ptr<const DocumentSet> table() const;

  // take_changes() appends the pairs that changed since its last call, for_each() visits all pairs
  // in the order of their keys, and restore() loads one or fails with kCorrupt.
  void take_changes(std::vector<storage::StateWrite>& writes);
  void for_each(const Visitor& visit) const;
  Result<void> restore(std::string_view key, std::string_view value);

 private:
  // Returns the documents of `kind` for a change, which outdates their snapshot.
  Documents& edit(schema::Document::Kind kind);
  void remove(schema::Document::Kind kind, const std::string& id);

  std::array<Documents, kDocumentKinds.size()> documents_;
  // What was stored under each key since the last take_changes(); null if it was removed.
  Documents changed_;
  // Copies of `documents_`, and the set of them. Each is null after a change.
  mutable std::array<std::shared_ptr<const Documents>, kDocumentKinds.size()> copies_;
  mutable std::shared_ptr<const DocumentSet> table_;
};

}  // namespace lignum::server
