#include "net/client/admin/admin_json.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/routing/stream_route.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/encoding.h"
#include "storage/text/stream_settings_text.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum {

namespace json = boost::json;

namespace {

void add_consumer_lag(const ConsumerLag& lag, json::object& out) {
  if (!lag.known()) return;
  out["lag_records"] = lag.records;
  out["lag_ms"] = lag.time.count();
  if (lag.partial) out["lag_partial"] = true;
}

json::object json_tier(const StreamDescription::Tier& tier) {
  json::object out;
  out["offloaded_records"] = tier.offloaded_records;
  out["offloaded_bytes"] = tier.offloaded_bytes;
  out["unpublished_bytes"] = tier.unpublished_bytes;
  if (tier.unpublished_since)
    out["unpublished_since"] = rfc3339(*tier.unpublished_since, Zone::kUtc);
  return out;
}

Result<std::int64_t> parse_milliseconds(std::string_view text) {
  TRY_ASSIGN(count, parse_whole_number(text, INT64_MAX));
  return static_cast<std::int64_t>(count);
}

Error unknown_stream_setting(std::string_view name) {
  std::string known = "shard_count";
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    known += fmt::format(", {}", def.name);
    if (def.json_name != def.name) known += fmt::format(", {}", def.json_name);
  }
  return {Errc::kInvalidArgument,
          fmt::format("unknown setting '{}'; use {} or compact", name, known)};
}

Result<std::vector<AccessRule>> access_rules_in(const json::value& value) {
  const auto wrong = [] {
    return fail(Errc::kInvalidArgument,
                R"(permissions must be a list such as [{"permission":"read","names":"app-*"}])");
  };
  if (!value.is_array()) return wrong();
  std::vector<AccessRule> rules;
  for (const json::value& each : value.get_array()) {
    if (!each.is_object() || !each.get_object().contains("permission")) return wrong();
    AccessRule& rule = rules.emplace_back();
    for (const auto& [key, text] : each.get_object()) {
      if ((key != "permission" && key != "names") || !text.is_string()) return wrong();
      (key == "names" ? rule.names : rule.permission) = std::string(text.get_string());
    }
  }
  return rules;
}

// Null is 0.
Result<std::uint64_t> quota_rate_in(std::string_view name, const json::value& value) {
  const std::string text = unquoted_json(value).value_or("0");
  if (name.ends_with("_rate")) return text == "0" ? Result<std::uint64_t>(0) : parse_rate(text);
  if (value.is_null()) return 0;
  if (value.is_int64() && value.get_int64() >= 0) return value.to_number<std::uint64_t>();
  return fail(Errc::kInvalidArgument, json::serialize(value) + " is not a whole number");
}

}  // namespace

void add_setting_members(const net::StreamSettings& settings, json::object& out) {
  if (settings.shards) out["shard_count"] = *settings.shards;
  for (const net::StreamSettingDef& def : net::kStreamSettingsByLevel) {
    const std::optional<std::int64_t> value = settings.*def.member;
    if (!value) continue;
    const json::value number = *value < 0 ? json::value() : json::value(*value);
    out[def.json_name] = def.is_keyword ? json::value(def.print(*value)) : number;
  }
}

Result<void> read_stream_setting(std::string_view name, const std::optional<std::string>& text,
                                 net::StreamSettings& settings) {
  const auto set = [name](auto& setting, const auto& parsed) -> Result<void> {
    if (!parsed)
      return fail(parsed.error().code(), fmt::format("{}: {}", name, parsed.error().message()));
    setting = *parsed;
    return {};
  };
  if (name == "shard_count") return set(settings.shards, parse_shard_count(text.value_or("null")));
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    if (name != def.name && name != def.json_name) continue;
    const auto parse = name == def.name ? def.parse : parse_milliseconds;
    const Result<std::int64_t> value = text ? parse(*text) : def.null_value;
    if (name != "retention_ms" || value != 0) return set(settings.*def.member, value);
    return fail(Errc::kInvalidArgument,
                "a retention of 0 would keep nothing; write null for no limit");
  }
  if (name != "compact") return std::unexpected(unknown_stream_setting(name));
  if (text != "true" && text != "false") {
    return fail(Errc::kInvalidArgument,
                fmt::format("compact: '{}' is not true or false", text.value_or("null")));
  }
  if (text == "true") settings.config["cleanup.policy"] = "compact";
  return {};
}

json::object json_stream(const StreamDescription& stream) {
  json::object out;
  out["name"] = stream.name;
  out["id"] = stream.id.value();
  add_setting_members(net::current_settings(stream), out);
  if (stream.is_topic) out["topic"] = true;
  if (!stream.config.empty()) {
    json::object& config = out["config"].emplace_object();
    for (const auto& [name, value] : stream.config) config[name] = value;
  }
  out["created"] = rfc3339(stream.created, Zone::kUtc);
  if (const auto& pending = stream.pending) {
    json::object& members = out["pending"].emplace_object();
    members["due"] = rfc3339(pending->due, Zone::kUtc);
    if (pending->retention) members["retention_ms"] = pending->retention->count();
    if (pending->retention_bytes) members["retention_bytes"] = *pending->retention_bytes;
    if (pending->records) members["records"] = *pending->records;
    if (pending->records) members["all_records"] = pending->all_records;
  }
  return out;
}

void add_stream_counters(const StreamDescription& stream, json::object& out) {
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;
  std::uint64_t appended = 0;
  WallTime last;
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) return;
    records += shard.records();
    bytes += shard.bytes;
    appended += shard.next.value();
    last = std::max(last, shard.last_append);
  }
  out["records"] = records;
  out["bytes"] = bytes;
  out["appended_records"] = appended;
  if (last != WallTime()) out["last_append"] = rfc3339(last, Zone::kUtc);
  if (stream.local_retention) out["tier"] = json_tier(tier_totals(stream));
}

StreamDescription::Tier tier_totals(const StreamDescription& stream) {
  StreamDescription::Tier sum;
  for (const auto& shard : stream.shards) {
    if (!shard.tier) continue;
    sum.offloaded_records += shard.tier->offloaded_records;
    sum.offloaded_bytes += shard.tier->offloaded_bytes;
    sum.unpublished_bytes += shard.tier->unpublished_bytes;
    if (const auto since = shard.tier->unpublished_since)
      sum.unpublished_since = std::min(*since, sum.unpublished_since.value_or(*since));
  }
  return sum;
}

json::object json_shard(const StreamDescription::Shard& shard) {
  json::object out;
  out["shard"] = shard.number.value();
  out["group"] = shard.group.value();
  if (shard.unavailable) {
    out["unavailable"] = shard.unavailable->describe();
    return out;
  }
  out["start_offset"] = shard.start.value();
  out["end_offset"] = shard.next.value();
  out["bytes"] = shard.bytes;
  if (shard.last_append != WallTime()) out["last_append"] = rfc3339(shard.last_append, Zone::kUtc);
  out["producers"] = shard.producers;
  if (shard.tier) out["tier"] = json_tier(*shard.tier);
  if (!shard.compaction) return out;
  const StreamDescription::Compaction& state = *shard.compaction;
  json::object& compaction = out["compaction"].emplace_object();
  compaction["compacted_below"] = state.below.value();
  compaction["removed_records"] = state.removed_records;
  compaction["dirty_bytes"] = state.dirty_bytes;
  if (state.finished != WallTime())
    compaction["last_finished"] = rfc3339(state.finished, Zone::kUtc);
  if (state.running_below) {
    compaction["running_below"] = state.running_below->value();
    compaction["running_offset"] = state.running_offset.value();
  }
  return out;
}

ConsumerLag lag_of(std::span<const ConsumerGroup::Shard> shards) {
  ConsumerLag lag;
  for (const ConsumerGroup::Shard& shard : shards) {
    lag.records += shard.lag_records;
    lag.time = std::max(lag.time, std::chrono::ceil<std::chrono::milliseconds>(shard.lag));
    if (shard.committed) lag.committed = true;
    if (!shard.committed && shard.next > shard.start) lag.partial = true;
    if (shard.unavailable) lag.unavailable = true;
  }
  return lag;
}

json::string json_text(const std::string& text) {
  return json::string(is_utf8(text) ? text : visible(text));
}

std::set<std::string> streams_of(const ConsumerGroup& group) {
  std::set<std::string> streams;
  for (const ConsumerGroup::Shard& shard : group.shards) streams.insert(shard.stream);
  return streams;
}

std::map<ShardNumber, Offset> committed_offsets_of(const ConsumerGroup& group,
                                                   const std::string& stream) {
  std::map<ShardNumber, Offset> offsets;
  for (const ConsumerGroup::Shard& shard : group.shards) {
    if (shard.committed && shard.stream == stream) offsets.emplace(shard.number, *shard.committed);
  }
  return offsets;
}

json::object json_consumer_summary(const ConsumerGroup& group) {
  json::array streams;
  for (const std::string& stream : streams_of(group)) streams.emplace_back(json_text(stream));
  json::object out;
  out["name"] = json_text(group.name);
  out["state"] = json_text(group.state);
  out["member_count"] = group.members.size();
  out["streams"] = std::move(streams);
  if (!group.protocol.empty()) out["protocol"] = json_text(group.protocol);
  if (group.active != WallTime()) out["last_active"] = rfc3339(group.active, Zone::kUtc);
  add_consumer_lag(lag_of(group.shards), out);
  return out;
}

json::object json_consumer_details(const ConsumerGroup& group) {
  json::array members;
  for (const ConsumerGroup::Member& member : group.members) {
    json::object out = {{"id", json_text(member.id)},
                        {"client", json_text(member.client)},
                        {"host", json_text(member.host)}};
    if (!member.instance.empty()) out["instance"] = json_text(member.instance);
    members.push_back(std::move(out));
  }
  json::array shards;
  for (const ConsumerGroup::Shard& shard : group.shards) {
    json::object out = {{"stream", json_text(shard.stream)}, {"shard", shard.number.value()}};
    if (shard.committed) out["committed_offset"] = shard.committed->value();
    if (shard.unavailable) {
      out["unavailable"] = json_text(shard.unavailable->describe());
    } else {
      out.insert({{"start_offset", shard.start.value()}, {"end_offset", shard.next.value()}});
    }
    add_consumer_lag(lag_of({&shard, 1}), out);
    if (!shard.member.empty()) out["member"] = json_text(shard.member);
    shards.push_back(std::move(out));
  }
  json::object out = json_consumer_summary(group);
  out["members"] = std::move(members);
  out["shards"] = std::move(shards);
  return out;
}

json::array json_seek_offsets(const ConsumerGroup& before, const std::string& stream,
                              std::span<const ConsumerOffset> offsets) {
  const std::map<ShardNumber, Offset> previous = committed_offsets_of(before, stream);
  json::array rows;
  for (const ConsumerOffset& moved : offsets) {
    json::object out = {{"stream", json_text(stream)}, {"shard", moved.shard.value()}};
    if (const auto found = previous.find(moved.shard); found != previous.end()) {
      out["previous_offset"] = found->second.value();
    }
    out["offset"] = moved.offset.value();
    rows.push_back(std::move(out));
  }
  return rows;
}

json::object json_pool(const NodePoolStat& pool) {
  json::object out;
  out["name"] = pool.name;
  out["unit"] = pool.in_bytes ? "bytes" : "slots";
  out["capacity"] = pool.size;
  out["used"] = pool.used;
  out["waiting"] = pool.waiting;
  out["waits"] = pool.waits;
  out["refusals"] = pool.refusals;
  return out;
}

json::object json_user(const User& user) {
  json::array rules;
  for (const AccessRule& rule : user.rules) {
    json::object out = {{"permission", json::string(rule.permission)}};
    if (!rule.names.empty()) out["names"] = json::string(rule.names);
    rules.push_back(std::move(out));
  }
  json::array keys;
  for (const User::Key& key : user.keys) {
    json::object out = {{"number", key.number}, {"created", rfc3339(key.created, Zone::kUtc)}};
    if (key.used != WallTime()) out["last_used"] = rfc3339(key.used, Zone::kUtc);
    if (key.expires) out["expires"] = rfc3339(*key.expires, Zone::kUtc);
    keys.push_back(std::move(out));
  }
  json::object out = {{"name", json::string(user.name)}, {"permissions", std::move(rules)}};
  if (user.write_rate > 0) out["write_bytes_per_second"] = user.write_rate;
  if (user.read_rate > 0) out["read_bytes_per_second"] = user.read_rate;
  if (user.search_cpu > 0) out["search_cpu_percent"] = user.search_cpu;
  if (user.max_shards) out["max_shards"] = *user.max_shards;
  out["keys"] = std::move(keys);
  if (!user.external) return out;
  out["provider"] = user.external->provider;
  out["subject"] = user.external->subject;
  out["display_name"] = user.external->display_name;
  out["roles"] = json::array(user.external->roles.begin(), user.external->roles.end());
  out["last_login"] = rfc3339(user.external->last_login, Zone::kUtc);
  return out;
}

json::object json_role(const User& role) {
  json::object out = json_user(role);
  out.erase("keys");
  out["matches"] = json::array(role.matches.begin(), role.matches.end());
  return out;
}

Result<void> read_user_member(std::string_view name, const json::value& value, User& user) {
  const auto wrong = [name](std::string_view why) {
    return fail(Errc::kInvalidArgument, fmt::format("{}: {}", name, why));
  };
  if (name == "permissions") {
    TRY_ASSIGN(rules, access_rules_in(value));
    user.rules = std::move(rules);
    return {};
  }
  const bool writes = name == "write_bytes_per_second" || name == "write_rate";
  if (writes || name == "read_bytes_per_second" || name == "read_rate") {
    const Result<std::uint64_t> rate = quota_rate_in(name, value);
    if (!rate) return wrong(rate.error().message());
    (writes ? user.write_rate : user.read_rate) = *rate;
    return {};
  }
  if (name != "search_cpu_percent" && name != "max_shards") {
    return fail(Errc::kInvalidArgument,
                fmt::format("unknown member '{}'; use permissions, write_bytes_per_second, "
                            "read_bytes_per_second, write_rate, read_rate, search_cpu_percent or "
                            "max_shards",
                            name));
  }
  const std::string text = unquoted_json(value).value_or("0");
  const auto number = parse_integer<std::uint32_t>(text);
  if (!number) return wrong(fmt::format("'{}' is not a whole number", text));
  if (name == "search_cpu_percent") user.search_cpu = *number;
  if (name == "max_shards") user.max_shards = value.is_null() ? std::nullopt : number;
  return {};
}

Result<void> read_role_member(std::string_view name, const json::value& value, User& role) {
  if (name != "matches") return read_user_member(name, value, role);
  if (!value.is_array()) {
    return fail(Errc::kInvalidArgument, R"(matches must be a list such as ["corp:groups=devs"])");
  }
  role.matches.clear();
  for (const json::value& match : value.get_array()) {
    role.matches.push_back(unquoted_json(match).value_or("null"));
  }
  return {};
}

std::optional<std::string> unquoted_json(const json::value& value) {
  if (value.is_null()) return std::nullopt;
  // Boost writes 1.5 as 1.5E0.
  if (value.is_double()) return fmt::to_string(value.get_double());
  return value.is_string() ? std::string(value.get_string()) : json::serialize(value);
}

}  // namespace lignum
