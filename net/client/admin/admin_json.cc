#include "net/client/admin/admin_json.h"

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/string.hpp>
#include <chrono>
#include <map>
#include <set>
#include <span>
#include <string>
#include <utility>

#include "net/client/admin/admin_types.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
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

}  // namespace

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

}  // namespace lignum
