#include "server/peer/address_book.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <span>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "storage/format/checksums.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/text/encoding.h"

namespace lignum::server {

namespace {

constexpr std::uint64_t kBytesMax = std::uint64_t{1} << 20;

}  // namespace

Result<StoredAddresses> AddressFile::load() {
  TRY_ASSIGN(exists, root_.exists(storage::kAddressesFileName));
  if (!exists) return StoredAddresses();
  TRY_ASSIGN(file, root_.open(storage::kAddressesFileName, storage::OpenMode::kRead));
  TRY_ASSIGN(size, file->size());
  std::string text(static_cast<std::size_t>(std::min(size, kBytesMax)), '\0');
  TRY_ASSIGN(count, file->read_at(0, std::as_writable_bytes(std::span(text))));
  text.resize(count);
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    std::string name;
    std::string address;
    if (!(words >> name >> address) || !address.contains(':')) continue;
    if (name == "self" || name == "copy") {
      stored_.own = std::move(address);
      stored_.is_copy = name == "copy";
    } else if (const auto node = parse_integer<std::uint32_t>(name); node && *node != 0) {
      stored_.others.emplace_back(*node, std::move(address));
    }
  }
  return stored_;
}

Result<void> AddressFile::store(StoredAddresses addresses) {
  if (addresses.others.empty()) addresses = {};
  if (addresses == stored_) return {};
  std::string text;
  for (const auto& [node, address] : addresses.others)
    text += fmt::format("{} {}\n", node.value(), address);
  if (!addresses.own.empty())
    text += fmt::format("{} {}\n", addresses.is_copy ? "copy" : "self", addresses.own);
  TRY(storage::replace_file(root_, storage::kAddressesFileName, std::as_bytes(std::span(text))));
  stored_ = std::move(addresses);
  return {};
}

bool AddressTable::learn(const net::KnownAddress& reported) {
  const MutexLock lock(mutex_);
  return take(reported);
}

bool AddressTable::observe(const net::KnownAddress& reported) {
  const MutexLock lock(mutex_);
  const bool moved = take(reported);
  // A delayed older hello does not override the guess.
  const auto newest = reported_.find(reported.node);
  if (newest != reported_.end() && newest->second == reported) guesses_.erase(reported.node);
  return moved;
}

bool AddressTable::take(const net::KnownAddress& reported) {
  if (reported.address.empty()) return false;
  const auto known = reported_.find(reported.node);
  const bool first = known == reported_.end();
  if (!first && reported.start <= known->second.start) return false;
  // The first report may come from the metadata, which can be older than the operator's edit.
  if (!first) guesses_.erase(reported.node);
  const bool moved = first || known->second.address != reported.address;
  reported_.insert_or_assign(reported.node, reported);
  update_hash();
  return moved;
}

void AddressTable::guess(NodeId node, std::string address) {
  const MutexLock lock(mutex_);
  guesses_.insert_or_assign(node, std::move(address));
}

void AddressTable::add_seed_address(std::string address) {
  const MutexLock lock(mutex_);
  seed_addresses_.push_back(std::move(address));
}

void AddressTable::answered(const std::string& address) {
  const MutexLock lock(mutex_);
  std::erase(seed_addresses_, address);
}

std::vector<std::string> AddressTable::candidates(NodeId node) const {
  const MutexLock lock(mutex_);
  std::vector<std::string> candidates;
  const auto add = [&candidates](const std::string& address) {
    if (!address.empty() && std::ranges::find(candidates, address) == candidates.end())
      candidates.push_back(address);
  };
  if (const auto guess = guesses_.find(node); guess != guesses_.end()) add(guess->second);
  if (const auto known = reported_.find(node); known != reported_.end()) add(known->second.address);
  for (const std::string& seed : seed_addresses_) add(seed);
  return candidates;
}

std::optional<std::string> AddressTable::find(NodeId node) const {
  const MutexLock lock(mutex_);
  if (const auto guess = guesses_.find(node); guess != guesses_.end()) return guess->second;
  if (const auto known = reported_.find(node); known != reported_.end())
    return known->second.address;
  return std::nullopt;
}

std::vector<net::KnownAddress> AddressTable::all() const {
  const MutexLock lock(mutex_);
  std::vector<net::KnownAddress> all;
  std::ranges::transform(reported_, std::back_inserter(all),
                         [](const auto& each) { return each.second; });
  return all;
}

std::uint64_t AddressTable::hash() const {
  const MutexLock lock(mutex_);
  return hash_;
}

void AddressTable::update_hash() {
  std::string text;
  for (const auto& [node, known] : reported_) {
    text += fmt::format("{} {} {}\n", node.value(), known.address, known.start);
  }
  hash_ = crc32c(std::as_bytes(std::span(text)));
}

}  // namespace lignum::server
