#include "server/service/document_json.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <cstddef>
#include <expected>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_json.h"
#include "net/proto/commands.pb.h"
#include "net/routing/stream_route.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/access/principal.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/stream_config.h"
#include "storage/text/cluster_settings.h"
#include "storage/text/stream_settings_text.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server {

namespace {

namespace json = boost::json;

using schema::Document;

constexpr std::size_t kDocumentJsonBytesMax = std::size_t{32} << 10;
// Bounds the time in which a listing decides what its caller may see.
constexpr std::size_t kDocumentListMax = 64;

// Replies have these members, so that a client can send a reply back.
constexpr std::array<std::string_view, 4> kReadOnlyMembers = {"id", "changed", "set", "editable"};
// What a marker can belong to, besides the other documents.
constexpr std::array<std::string_view, 6> kMarkedLists = {"streams",   "roles",  "users",
                                                          "receivers", "alerts", "metrics"};

std::unexpected<Error> invalid_document(std::string message) {
  return fail(Errc::kInvalidArgument, std::move(message));
}

// Policies and ingest rules use the patterns of permissions, for which it can be decided whether
// one contains another.
Result<void> check_prefix_pattern(std::string_view pattern) {
  if (pattern == "*") return {};
  if (pattern.ends_with('*')) pattern.remove_suffix(1);
  if (pattern.find_first_of("*?[") == std::string_view::npos) return check_new_stream_name(pattern);
  return invalid_document("use the name of a stream, or a prefix followed by '*', such as 'app-*'");
}

Result<void> check_search_pattern(std::string_view pattern) {
  if (pattern.find_first_of("*?[") == std::string_view::npos) return check_stream_name(pattern);
  if (pattern.find_first_of(",/ ") == std::string_view::npos) return {};
  return invalid_document("give each name or pattern as a string of its own");
}

Result<void> check_column_name(std::string_view name) {
  if (!name.empty() && !name.contains(',')) return {};
  return invalid_document("give each field's name as a string of its own");
}

Result<void> check_viewer_name(std::string_view name) { return check_name("viewer", name); }

// In these three, null stands for the default.
Result<void> read_string(const json::value& value, std::string& out) {
  if (!value.is_string() && !value.is_null()) return invalid_document("expected a string");
  if (value.is_string()) out = std::string(value.get_string());
  return {};
}

Result<bool> read_flag(const json::value& value) {
  if (!value.is_bool() && !value.is_null()) return invalid_document("expected true or false");
  return value.is_bool() && value.get_bool();
}

Result<void> read_names(const json::value& value, Result<void> (*check)(std::string_view),
                        NameList& out) {
  if (value.is_null()) return {};
  if (!value.is_array() || value.get_array().size() > kDocumentListMax) {
    return invalid_document(fmt::format("expected an array of up to {} names", kDocumentListMax));
  }
  for (const json::value& element : value.get_array()) {
    std::string name;
    TRY(read_string(element, name));
    TRY(check(name));
    if (std::ranges::count(out, name) == 0) out.Add(std::move(name));
  }
  return {};
}

Result<void> read_time_text(const json::value& value, WallTime now, std::string& out) {
  TRY(read_string(value, out));
  if (!out.empty()) TRY(parse_time(out, now));
  return {};
}

Result<void> read_search_owner(const json::value& value, Document& search) {
  // An empty text asks for a search without an owner, and null for the default owner.
  if (value.is_null()) return {};
  const std::string of_id = search.owner();
  TRY(read_string(value, *search.mutable_owner()));
  if (!of_id.empty() && search.owner() != of_id) {
    return invalid_document("it is part of the search's ID; save a copy for the other owner");
  }
  return search.owner().empty() ? Result<void>() : check_name("user", search.owner());
}

Result<void> read_search_member(std::string_view member, const json::value& value, WallTime now,
                                Document& out) {
  if (member == "streams") return read_names(value, check_search_pattern, *out.mutable_streams());
  if (member == "columns") return read_names(value, check_column_name, *out.mutable_columns());
  if (member == "viewers") return read_names(value, check_viewer_name, *out.mutable_viewers());
  if (member == "query") return read_string(value, *out.mutable_query());
  if (member == "by") return read_string(value, *out.mutable_by());
  if (member == "description") return read_string(value, *out.mutable_description());
  if (member == "since") return read_time_text(value, now, *out.mutable_since());
  if (member == "until") return read_time_text(value, now, *out.mutable_until());
  if (member == "owner") return read_search_owner(value, out);
  if (member != "private") {
    return invalid_document(
        "a search has only name, owner, streams, query, since, until, by, columns, description, "
        "viewers and private");
  }
  TRY_ASSIGN(is_private, read_flag(value));
  out.set_is_private(is_private);
  return {};
}

Result<void> read_ingest_rule_member(std::string_view member, const json::value& value,
                                     Document& out) {
  if (member == "streams") return read_names(value, check_prefix_pattern, *out.mutable_streams());
  if (member == "query") return read_string(value, *out.mutable_query());
  if (member != "drop")
    return invalid_document("an ingest rule has only name, streams, query and drop");
  TRY_ASSIGN(drop, read_flag(value));
  out.set_drop(drop);
  return {};
}

Result<void> read_query_document(const json::object& members, WallTime now, Document& out) {
  for (const auto& member : members) {
    const std::string name(member.key());
    const Result<void> read = out.kind() == Document::SEARCH
                                  ? read_search_member(name, member.value(), now, out)
                                  : read_ingest_rule_member(name, member.value(), out);
    if (!read) return invalid_document(visible(name) + ": " + read.error().message());
  }
  if (!out.streams().empty()) return {};
  return invalid_document("streams: name at least one, or '*' for all");
}

Result<void> read_policy(const json::object& members, schema::ChangeStream& out) {
  // Which of two retentions applies must not depend on their order.
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    if (def.json_name != def.name && members.contains(def.name) && members.contains(def.json_name))
      return invalid_document("give a setting either as text or in milliseconds, not both");
  }
  if (members.empty() || members.contains("compact")) {
    const auto names = net::kStreamSettings | std::views::transform(&net::StreamSettingDef::name);
    return invalid_document(fmt::format("a policy sets one or more of shard_count, {} and {}",
                                        fmt::join(names.begin(), names.end() - 1, ", "),
                                        names.back()));
  }
  net::StreamSettings settings;
  for (const auto& [name, value] : members) {
    std::optional<std::string> text;
    if (!value.is_null())
      text = value.is_string() ? std::string(value.get_string()) : json::serialize(value);
    TRY(read_stream_setting(std::string(name), text, settings));
  }
  // A new stream has no tier that could be turned off.
  if (settings.local_retention_ms == kTierOff) settings.local_retention_ms = -1;
  net::encode_settings(settings, out);
  return check_shard_count(settings.shards.value_or(1));
}

Result<void> read_setting(json::object members, Document& out) {
  TRY_ASSIGN(setting, find_cluster_setting(out.name()));
  const json::value value = members["value"];
  if (members.size() > 1) return invalid_document("a setting has only name and value");
  if (!value.is_string()) return invalid_document("value: expected a string with a unit");
  out.set_value(std::string(value.get_string()));
  const Result<void> checked = setting->check(out.value());
  if (checked) return {};
  return invalid_document(fmt::format("{}: {}", out.name(), checked.error().message()));
}

Result<void> check_marker_id(std::string_view id) {
  const MarkedObject object = MarkedObject::of(id);
  if (std::ranges::count(kMarkedLists, object.list) > 0) return check_name("marked", object.id);
  const auto kind = document_kind_of(object.list);
  if (!kind || *kind == Document::MARKER) {
    return invalid_document("the name of a marker is LIST/NAME, such as alerts/errors");
  }
  TRY(parse_document_id(*kind, object.id));
  return {};
}

std::string audited_members(const Document& document) {
  std::vector<std::string> items;
  for (const SettingText& each :
       describe_settings(net::settings_of(document.settings()), nullptr)) {
    items.push_back(fmt::format("{}={}", each.name, each.value));
  }
  if (!document.value().empty()) items.push_back("value=" + document.value());
  if (!document.apply_set().empty()) items.push_back("set=" + document.apply_set());
  if (!document.owner().empty()) items.push_back("owner=" + document.owner());
  if (document.drop()) items.emplace_back("drop=true");
  if (document.is_private()) items.emplace_back("private=true");
  if (!document.viewers().empty())
    items.push_back(fmt::format("viewers=[{}]", fmt::join(document.viewers(), ",")));
  if (!document.streams().empty())
    items.push_back(fmt::format("streams=[{}]", fmt::join(document.streams(), ",")));
  return fmt::to_string(fmt::join(items, ", "));
}

}  // namespace

Result<Document> parse_document_id(Document::Kind kind, std::string_view id) {
  Document document;
  document.set_kind(kind);
  if (kind == Document::SEARCH && id.contains('/')) {
    document.set_owner(std::string(id.substr(0, id.find('/'))));
    TRY(check_name("user", document.owner()));
    id.remove_prefix(document.owner().size() + 1);
  }
  document.set_name(std::string(id));
  if (kind == Document::POLICY) {
    TRY(check_prefix_pattern(id));
  } else if (kind == Document::MARKER) {
    TRY(check_marker_id(id));
  } else if (kind == Document::SETTING) {
    TRY(find_cluster_setting(id));
  } else {
    TRY(check_new_name(kind == Document::SEARCH ? "search" : "rule", id));
  }
  return document;
}

Result<Document> read_document(Document document, std::string_view text, WallTime now) {
  if (text.size() > kDocumentJsonBytesMax) {
    return fail(Errc::kTooLarge,
                fmt::format("the JSON is limited to {}", human_bytes(kDocumentJsonBytesMax)));
  }
  boost::system::error_code error;
  json::value parsed = json::parse({text.data(), text.size()}, error);
  if (error || !parsed.is_object())
    return invalid_document("expected a JSON object in UTF-8; see docs/reference/http-api.md");
  json::object& members = parsed.get_object();
  const json::value* const name = members.if_contains("name");
  if (name != nullptr && *name != json::value(document.name())) {
    return invalid_document(
        fmt::format("name: expected '{}'; to rename it, save a copy", document.name()));
  }
  members.erase("name");
  if (document.kind() == Document::MARKER) {
    TRY(read_string(members["set"], *document.mutable_apply_set()));
    TRY(check_new_name("set", document.apply_set()));
  }
  for (const std::string_view member : kReadOnlyMembers) members.erase(member);
  if (document.kind() == Document::POLICY) {
    TRY(read_policy(members, *document.mutable_settings()));
  } else if (document.kind() == Document::SETTING) {
    TRY(read_setting(std::move(members), document));
  } else if (document.kind() != Document::MARKER) {
    TRY(read_query_document(members, now, document));
  } else if (!members.empty()) {
    return invalid_document("a marker has only name and set");
  }
  return document;
}

std::string document_json(const Document& document, const DocumentSet& all, bool editable) {
  const std::string id = document_id(document);
  json::object out = {{"id", id}, {"name", document.name()}};
  const auto add_text = [&out](const char* member, const std::string& text) {
    if (!text.empty()) out[member] = text;
  };
  const auto add_names = [&out](const char* member, const NameList& names) {
    if (!names.empty()) out[member] = json::array(names.begin(), names.end());
  };
  if (document.kind() == Document::SEARCH) out["owner"] = nullptr;
  add_text("owner", document.owner());
  add_setting_members(net::settings_of(document.settings()), out);
  add_names("streams", document.streams());
  if (!document.streams().empty()) out["query"] = document.query();
  if (document.drop()) out["drop"] = true;
  add_text("value", setting_text(document.name(), document.value()));
  add_text("since", document.since());
  add_text("until", document.until());
  add_text("by", document.by());
  add_names("columns", document.columns());
  add_text("description", document.description());
  add_names("viewers", document.viewers());
  if (document.is_private()) out["private"] = true;
  const Document* const marker = all.find(
      Document::MARKER, MarkedObject{.list = info_of(document.kind()).list, .id = id}.marker_id());
  add_text("set", (marker != nullptr ? *marker : document).apply_set());
  if (document.changed_us() != 0)
    out["changed"] = rfc3339(wall_time(document.changed_us()), Zone::kUtc);
  out["editable"] = editable;
  return json::serialize(out);
}

std::string describe_document_change(const Document* after, const Document* before) {
  std::string text = after != nullptr ? audited_members(*after) : "";
  if (before == nullptr) return text;
  if (const std::string old = audited_members(*before); old != text) {
    text += fmt::format("{}(was {})", text.empty() ? "" : " ", old);
  }
  return after != nullptr && after->query() != before->query() ? "new query, " + text : text;
}

}  // namespace lignum::server
