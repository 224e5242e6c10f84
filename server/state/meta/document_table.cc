#include "server/state/meta/document_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <bitset>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/stream_route.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/stream_config.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

std::string document_key(schema::Document::Kind kind, std::string_view id) {
  return fmt::format("{}{}{}", DocumentTable::kPrefix, static_cast<int>(kind), id);
}

// Patterns are nested or disjoint, so the stream with the most rules is one that a pattern names.
// '*' sorts before every character of a name, so in sorted order each pattern follows those that
// cover it, and a stack of these suffices. The exception is "a", which precedes "a*"; a suffix that
// sorts after '*' moves it into place.
Result<void> check_rules_on_streams(const schema::Document& added, const Documents& others) {
  if (std::cmp_greater(added.streams_size(), kIngestRulePatternsMax)) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("streams: an ingest rule names at most {}; use a pattern such as 'app-*'",
                    kIngestRulePatternsMax));
  }
  struct Pattern {
    std::string_view text;
    std::bitset<kDocumentKinds[schema::Document::INGEST_RULE].count_max> rules;
  };
  std::map<std::string, Pattern> patterns;
  std::size_t number = 0;
  const auto add = [&](const schema::Document& rule) {
    for (const std::string& text : rule.streams()) {
      Pattern& pattern = patterns[text + '+'];
      pattern.text = text;
      pattern.rules.set(number);
    }
    ++number;
  };
  add(added);
  for (const auto& [name, rule] : others) {
    if (name != added.name()) add(*rule);
  }
  std::vector<const Pattern*> covering;
  for (auto& [key, pattern] : patterns) {
    while (!covering.empty() && !pattern_covers(covering.back()->text, pattern.text))
      covering.pop_back();
    if (!covering.empty()) pattern.rules |= covering.back()->rules;
    covering.push_back(&pattern);
    if (pattern.rules.count() <= kIngestRulesOnStreamMax) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' would have more than {} ingest rules; combine or delete some",
                            pattern.text, kIngestRulesOnStreamMax));
  }
  return {};
}

void complete_from_policy(net::StreamSettings& settings, const net::StreamSettings& policy,
                          const net::StreamDefaults& of_node) {
  if (!settings.shards) settings.shards = policy.shards;
  const auto found = settings.config.find("cleanup.policy");
  const std::string cleanup = found == settings.config.end() ? "" : found->second.value_or("");
  const bool holds_state = cleanup.contains("compact");
  if (holds_state && !cleanup.contains("delete")) return;
  // A policy for logs must not make state expire sooner. But neither may the node's default delete
  // what a policy keeps.
  const auto limit = [holds_state](std::optional<std::int64_t> of_policy, std::int64_t fallback) {
    const bool is_lower = of_policy >= 0 && (fallback < 0 || of_policy < fallback);
    return holds_state && is_lower ? fallback : of_policy;
  };
  if (!settings.retention_ms)
    settings.retention_ms = limit(policy.retention_ms, of_node.retention_ms);
  if (!settings.retention_bytes)
    settings.retention_bytes = limit(policy.retention_bytes, of_node.retention_bytes);
  if (holds_state) return;
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    if (def.member == &net::StreamSettings::local_retention_ms && !takes_default_tiering(settings))
      continue;
    if (!(settings.*def.member)) settings.*def.member = policy.*def.member;
  }
}

}  // namespace

std::optional<schema::Document::Kind> document_kind_of(std::string_view list) {
  const auto* const found = std::ranges::find(kDocumentKinds, list, &DocumentKindInfo::list);
  if (found == kDocumentKinds.end()) return std::nullopt;
  return static_cast<schema::Document::Kind>(found - kDocumentKinds.begin());
}

const Documents& DocumentSet::of(schema::Document::Kind kind) const {
  const std::array kinds = {policies.get(), searches.get(), ingest_rules.get(), markers.get(),
                            settings.get()};
  return *kinds.at(static_cast<std::size_t>(kind));
}

const schema::Document* DocumentSet::find(schema::Document::Kind kind, std::string_view id) const {
  const Documents& documents = of(kind);
  const auto found = documents.find(id);
  return found == documents.end() ? nullptr : found->second.get();
}

std::string_view DocumentSet::setting(std::string_view name) const {
  const schema::Document* const found = find(schema::Document::SETTING, name);
  return found == nullptr ? std::string_view() : found->value();
}

std::string document_id(const schema::Document& document) {
  return document.owner().empty() ? document.name() : document.owner() + "/" + document.name();
}

MarkedObject MarkedObject::of(std::string_view marker_id) {
  const std::size_t slash = marker_id.find('/');
  if (slash == std::string_view::npos) return {.list = marker_id, .id = {}};
  return {.list = marker_id.substr(0, slash), .id = marker_id.substr(slash + 1)};
}

std::string MarkedObject::marker_id() const { return fmt::format("{}/{}", list, id); }

bool pattern_covers(std::string_view pattern, std::string_view name) {
  if (is_internal_stream(name)) return false;
  return pattern.ends_with('*') ? name.starts_with(pattern.substr(0, pattern.size() - 1))
                                : name == pattern;
}

bool applies_to(const schema::Document& rule, std::string_view stream) {
  return std::ranges::any_of(
      rule.streams(), [stream](const std::string& each) { return pattern_covers(each, stream); });
}

net::StreamSettings with_policies(net::StreamSettings settings, const Documents& policies,
                                  std::string_view name, const net::StreamDefaults& of_node) {
  if (policies.empty() || is_internal_stream(name) || !check_stream_name(name)) return settings;
  const auto complete = [&](std::string_view pattern) {
    const auto policy = policies.find(pattern);
    if (policy != policies.end())
      complete_from_policy(settings, net::settings_of(policy->second->settings()), of_node);
  };
  complete(name);
  for (std::size_t cut = 0; cut <= name.size(); ++cut) {
    complete(std::string(name.substr(0, name.size() - cut)) + '*');
  }
  return settings;
}

Result<void> check_document_fits(const schema::Document& document, const Documents& others) {
  const DocumentKindInfo& kind = info_of(document.kind());
  if (document.ByteSizeLong() > kDocumentBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{} '{}' has {} bytes, and the limit is {}; shorten it", kind.noun,
                            document.name(), document.ByteSizeLong(), kDocumentBytesMax));
  }
  if (others.size() - others.count(document_id(document)) >= kind.count_max) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{} limit reached ({}); delete some", kind.noun, kind.count_max));
  }
  if (document.kind() != schema::Document::INGEST_RULE) return {};
  return check_rules_on_streams(document, others);
}

Result<void> DocumentTable::apply(const schema::DocumentCommand& command, WallTime now) {
  const schema::Document::Kind kind = command.document().kind();
  const std::string id = document_id(command.document());
  const Documents& documents = documents_.at(static_cast<std::size_t>(kind));
  const auto found = documents.find(id);
  if ((found == documents.end() ? 0 : found->second->changed_us()) !=
      command.expected_changed_us()) {
    return fail(Errc::kOffsetMismatch,
                fmt::format("{} '{}' was changed by another request; check it, and retry",
                            info_of(kind).noun, id));
  }
  if (command.remove()) {
    remove(kind, id);
    unmark({.list = info_of(kind).list, .id = id});
    return {};
  }
  TRY(check_document_fits(command.document(), documents));
  auto stored = std::make_shared<schema::Document>(command.document());
  stored->set_changed_us(to_micros(now));
  changed_[document_key(kind, id)] = stored;
  edit(kind)[id] = std::move(stored);
  return {};
}

void DocumentTable::unmark(const MarkedObject& object) {
  remove(schema::Document::MARKER, object.marker_id());
}

void DocumentTable::forget_removed_users(const Exists& user_exists) {
  // The snapshot stays as it is while documents are removed.
  const auto before = table();
  for (const auto& [id, search] : *before->searches) {
    if (search->owner().empty() || user_exists(search->owner())) continue;
    remove(schema::Document::SEARCH, id);
    unmark({.list = info_of(schema::Document::SEARCH).list, .id = id});
  }
  for (const auto& [id, marker] : *before->markers) {
    const MarkedObject object = MarkedObject::of(id);
    const bool of_user = object.list == "users" || object.list == "roles";
    if (of_user && !user_exists(object.id)) unmark(object);
  }
}

bool DocumentTable::contains(schema::Document::Kind kind, std::string_view id) const {
  return documents_.at(static_cast<std::size_t>(kind)).contains(id);
}

Documents& DocumentTable::edit(schema::Document::Kind kind) {
  table_ = nullptr;
  copies_.at(static_cast<std::size_t>(kind)) = nullptr;
  return documents_.at(static_cast<std::size_t>(kind));
}

void DocumentTable::remove(schema::Document::Kind kind, const std::string& id) {
  // A cluster without documents must not write their keys, because it may be at feature level 1.
  if (!contains(kind, id)) return;
  changed_[document_key(kind, id)] = nullptr;
  edit(kind).erase(id);
}

std::shared_ptr<const DocumentSet> DocumentTable::table() const {
  if (table_) return table_;
  for (std::size_t kind = 0; kind < copies_.size(); ++kind) {
    if (!copies_.at(kind))
      copies_.at(kind) = std::make_shared<const Documents>(documents_.at(kind));
  }
  table_ = std::make_shared<const DocumentSet>(
      DocumentSet{.policies = copies_[schema::Document::POLICY],
                  .searches = copies_[schema::Document::SEARCH],
                  .ingest_rules = copies_[schema::Document::INGEST_RULE],
                  .markers = copies_[schema::Document::MARKER],
                  .settings = copies_[schema::Document::SETTING]});
  return table_;
}

void DocumentTable::take_changes(std::vector<storage::StateWrite>& writes) {
  for (const auto& [key, document] : std::exchange(changed_, {})) {
    writes.push_back(
        {.key = key,
         .value = document ? std::optional(document->SerializeAsString()) : std::nullopt});
  }
}

void DocumentTable::for_each(const Visitor& visit) const {
  for (const Documents& documents : documents_) {
    for (const auto& [id, document] : documents) {
      visit(document_key(document->kind(), id), document->SerializeAsString());
    }
  }
}

Result<void> DocumentTable::restore(std::string_view key, std::string_view value) {
  const auto document = std::make_shared<schema::Document>();
  if (!parse_proto(*document, value) || !schema::Document::Kind_IsValid(document->kind()) ||
      key != document_key(document->kind(), document_id(*document))) {
    return fail(Errc::kCorrupt,
                "the record of a policy, a search, an ingest rule or a marker cannot be read");
  }
  edit(document->kind())[document_id(*document)] = document;
  return {};
}

}  // namespace lignum::server
