#include "net/routing/routing_table.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/text/encoding.h"

namespace lignum::net {

namespace {

std::size_t part_of(StreamId id) { return id.value() % RoutingTable::kParts; }
// May differ between builds, because the parts exist only in memory.
std::size_t part_of(std::string_view name) {
  return std::hash<std::string_view>()(name) % RoutingTable::kParts;
}

template <class Part>
Part copy_of(const std::shared_ptr<const Part>& part) {
  return part == nullptr ? Part() : *part;
}

}  // namespace

std::string deleted_name(std::string_view name, StreamId id) {
  return std::string(name) + "~" + std::to_string(id.value());
}

StreamId id_in_deleted_name(std::string_view name) {
  const std::size_t mark = name.find('~');
  if (mark == std::string_view::npos) return {};
  const std::string_view digits = name.substr(mark + 1);
  return StreamId(digits.starts_with('0') ? 0 : parse_integer<std::uint64_t>(digits).value_or(0));
}

std::string_view original_name(std::string_view name) {
  return id_in_deleted_name(name) == StreamId() ? name : name.substr(0, name.find('~'));
}

std::vector<Section> StreamRoute::sections(ShardNumber shard) const {
  const auto found = moved.find(shard);
  return found == moved.end() ? std::vector{newest(shard)} : found->second.sections;
}

Section StreamRoute::newest(ShardNumber shard) const {
  const auto found = moved.find(shard);
  return found == moved.end() ? Section{.group = shards[shard.value()]}
                              : found->second.sections.back();
}

Section StreamRoute::oldest(ShardNumber shard) const {
  const auto found = moved.find(shard);
  return found == moved.end() ? newest(shard) : found->second.sections.front();
}

const Growth* StreamRoute::growth_of(ShardNumber shard) const {
  const auto later = std::ranges::upper_bound(growths, shard, {}, &Growth::first_shard);
  return later == growths.begin() ? nullptr : &*std::prev(later);
}

std::uint32_t StreamRoute::shards_for(ProducerId producer) const {
  const auto later = std::ranges::upper_bound(growths, producer, {}, &Growth::first_producer);
  return later == growths.end() ? static_cast<std::uint32_t>(shards.size())
                                : later->first_shard.value();
}

const PlannedMove* StreamRoute::plan(ShardNumber shard) const {
  const auto found = moved.find(shard);
  if (found == moved.end()) return nullptr;
  const std::optional<PlannedMove>& planned = found->second.plan;
  return planned ? &*planned : nullptr;
}

RoutingTable::RoutingTable(Epoch epoch, std::vector<GroupId> groups,
                           const std::map<StreamId, StreamRoute>& streams)
    : epoch_(epoch), groups_(std::move(groups)) {
  std::array<ById, kParts> by_id;
  std::array<ByName, kParts> by_name;
  for (const auto& [id, stream] : streams) {
    const auto route = std::make_shared<const StreamRoute>(stream);
    by_id[part_of(id)].emplace(id, route);
    if (route->is_deleted()) {
      deleted_id_sum_ += id.value();
    } else {
      by_name[part_of(route->name)].emplace(route->name, route);
    }
  }
  for (std::size_t i = 0; i < kParts; ++i) {
    if (!by_id[i].empty()) by_id_[i] = std::make_shared<const ById>(std::move(by_id[i]));
    if (!by_name[i].empty()) by_name_[i] = std::make_shared<const ByName>(std::move(by_name[i]));
  }
}

bool RoutingTable::is_former_member(NodeId node) const {
  const auto is_it = [node](const NodeRoute& member) { return member.replica.node == node; };
  return node < next_node_ && !nodes().empty() && std::ranges::none_of(nodes(), is_it);
}

const GroupRoutes& RoutingTable::group_routes() const {
  static const GroupRoutes kNone;
  return group_routes_ ? *group_routes_ : kNone;
}

RoutingTable RoutingTable::changed(Epoch epoch, std::span<const StreamId> changed,
                                   const std::map<StreamId, StreamRoute>& streams) const {
  RoutingTable next = *this;
  next.epoch_ = epoch;
  for (const StreamId id : changed) {
    const auto found = streams.find(id);
    if (found == streams.end()) {
      next.remove(id);
    } else {
      next.put(found->second);
    }
  }
  return next;
}

void RoutingTable::put(const StreamRoute& stream) {
  const auto route = std::make_shared<const StreamRoute>(stream);
  if (const StreamRoute* const old = find(stream.id);
      old != nullptr && (old->is_deleted() || stream.is_deleted())) {
    forget_name(*old);
  }
  auto& of_id = by_id_[part_of(route->id)];
  ById ids = copy_of(of_id);
  ids.insert_or_assign(route->id, route);
  of_id = std::make_shared<const ById>(std::move(ids));
  if (stream.is_deleted()) {
    deleted_id_sum_ += stream.id.value();
    return;
  }
  auto& of_name = by_name_[part_of(route->name)];
  ByName names = copy_of(of_name);
  // The key is a view of the name in the old route, so it must be replaced too.
  names.erase(route->name);
  names.emplace(route->name, route);
  of_name = std::make_shared<const ByName>(std::move(names));
}

void RoutingTable::remove(StreamId id) {
  auto& of_id = by_id_[part_of(id)];
  ById ids = copy_of(of_id);
  const auto found = ids.find(id);
  if (found == ids.end()) return;
  forget_name(*found->second);
  ids.erase(found);
  of_id = std::make_shared<const ById>(std::move(ids));
}

void RoutingTable::forget_name(const StreamRoute& stream) {
  if (stream.is_deleted()) {
    deleted_id_sum_ -= stream.id.value();
    return;
  }
  auto& of_name = by_name_[part_of(stream.name)];
  ByName names = copy_of(of_name);
  const auto named = names.find(stream.name);
  // Another stream may have taken the name.
  if (named != names.end() && named->second->id == stream.id) names.erase(named);
  of_name = std::make_shared<const ByName>(std::move(names));
}

const StreamRoute* RoutingTable::find_even_deleted(std::string_view name) const {
  const StreamRoute* const stream = find(id_in_deleted_name(name));
  return stream != nullptr && stream->name == name ? stream : find(name);
}

const StreamRoute* RoutingTable::find_live(StreamId id) const {
  const StreamRoute* const stream = find(id);
  return stream == nullptr || stream->is_deleted() ? nullptr : stream;
}

std::vector<const StreamRoute*> RoutingTable::streams() const {
  std::vector<const StreamRoute*> all;
  for (const auto& part : by_id_) {
    if (part == nullptr) continue;
    for (const auto& [id, route] : *part) all.push_back(route.get());
  }
  std::ranges::sort(all, {}, &StreamRoute::id);
  return all;
}

std::size_t RoutingTable::stream_count() const {
  std::size_t count = 0;
  for (const auto& part : by_id_) count += part == nullptr ? 0 : part->size();
  return count;
}

std::vector<StreamId> RoutingTable::changed_since(const RoutingTable& older) const {
  std::vector<StreamId> ids;
  for (std::size_t i = 0; i < kParts; ++i) {
    if (by_id_[i] == older.by_id_[i]) continue;
    if (by_id_[i] != nullptr) {
      for (const auto& [id, route] : *by_id_[i]) {
        if (older.find(id) != route.get()) ids.push_back(id);
      }
    }
    if (older.by_id_[i] == nullptr) continue;
    for (const auto& [id, route] : *older.by_id_[i]) {
      if (find(id) == nullptr) ids.push_back(id);
    }
  }
  std::ranges::sort(ids);
  return ids;
}

void RoutingTable::visit_after(std::string_view after,
                               const CopyableFunction<bool(const StreamRoute&)>& visit) const {
  // The remaining streams of one part. The loop below merges the parts.
  struct Rest {
    ByName::const_iterator next;
    ByName::const_iterator end;
  };
  const auto later = [](const Rest& a, const Rest& b) { return a.next->first > b.next->first; };
  std::vector<Rest> rests;
  for (const auto& part : by_name_) {
    if (part == nullptr) continue;
    const auto next = part->upper_bound(after);
    if (next != part->end()) rests.push_back({.next = next, .end = part->end()});
  }
  std::ranges::make_heap(rests, later);
  while (!rests.empty()) {
    std::ranges::pop_heap(rests, later);
    Rest& rest = rests.back();
    if (!visit(*rest.next->second)) return;
    if (++rest.next == rest.end) {
      rests.pop_back();
    } else {
      std::ranges::push_heap(rests, later);
    }
  }
}

const StreamRoute* RoutingTable::find(std::string_view name) const {
  const auto& part = by_name_[part_of(name)];
  if (part == nullptr) return nullptr;
  const auto found = part->find(name);
  return found == part->end() ? nullptr : found->second.get();
}

const StreamRoute* RoutingTable::find(StreamId id) const {
  const auto& part = by_id_[part_of(id)];
  if (part == nullptr) return nullptr;
  const auto found = part->find(id);
  return found == part->end() ? nullptr : found->second.get();
}

const StreamRoute* RoutingTable::find(ShardKey shard) const {
  const StreamRoute* const stream = find(shard.stream);
  return stream != nullptr && shard.shard.value() < stream->shards.size() ? stream : nullptr;
}

std::optional<GroupId> RoutingTable::group_of(ShardKey shard) const {
  const StreamRoute* const stream = find(shard);
  if (stream == nullptr) return std::nullopt;
  return stream->shards[shard.shard.value()];
}

}  // namespace lignum::net
