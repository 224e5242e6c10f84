#pragma once

// The object store of the simulator, and of the tests of backups.

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/object/object_store.h"

namespace lignum::jepsen {

// An in-memory object store whose objects, clock and faults a test controls.
class MemoryStore final : public storage::ObjectStore {
 public:
  // The contents of each object, by its full name. A repository is a top-level directory of names.
  std::map<std::string, std::vector<std::byte>> objects;
  // When each object was last written.
  std::map<std::string, WallTime> written;
  // The store's current time. It advances only when the test changes it.
  WallTime clock = wall_time(1);
  // If true, list() omits objects that were written at the current value of `clock`.
  bool lists_late = false;
  // The result of include_old_versions(). The store keeps none.
  Result<void> versions_lookup;

  // The operation for which `fault` is asked. kRead stands for both get() and find().
  enum class Call : std::uint8_t { kList, kRead, kPut, kRemove };
  // With kFails a call has no effect and fails with kUnavailable. With kRefused it has no effect
  // and fails with kPermissionDenied. With kReplyIsLost the call takes effect and then fails with
  // kUnavailable. With kCorruptReply a read returns a wrong byte, and any other call fails.
  enum class Fault : std::uint8_t { kNone, kFails, kReplyIsLost, kRefused, kCorruptReply };
  // If set, chooses the fault for each call. It is called at the start of the call, with the name
  // of the object or directory, and may use the store.
  CopyableFunction<Fault(Call, const std::string&)> fault;
  // If set, is told of each object that put() has written or erase() has removed, and of each call
  // of remove(), before its fault is chosen.
  enum class Event : std::uint8_t { kWritten, kRemoveRequested, kRemoved };
  CopyableFunction<void(Event, const std::string&)> observer;

  // Removes an object without a fault.
  void erase(const std::string& name) {
    objects.erase(name);
    if (observer) observer(Event::kRemoved, name);
  }

  [[nodiscard]] Result<storage::StoredObjects> list(std::string_view repository) override {
    const std::string start = std::string(repository) + "/";
    TRY(outcome_of(fault_of(Call::kList, start)));
    storage::StoredObjects found;
    for (const auto& [name, bytes] : objects) {
      if (!name.starts_with(start) || (lists_late && written[name] == clock)) continue;
      found[name.substr(start.size())] = {.bytes = bytes.size(), .written = written[name]};
    }
    return found;
  }
  [[nodiscard]] Result<std::vector<std::string>> directories() override {
    std::set<std::string> names;
    for (const auto& [name, bytes] : objects) names.insert(name.substr(0, name.find('/')));
    return std::vector<std::string>(names.begin(), names.end());
  }
  [[nodiscard]] Result<storage::StoredObject> find(const std::string& name) override {
    TRY_ASSIGN(bytes, get(name));
    return storage::StoredObject{.bytes = bytes.size(), .written = written[name]};
  }
  [[nodiscard]] Result<std::vector<std::byte>> get(const std::string& name) override {
    const Fault injected = fault_of(Call::kRead, name);
    if (injected != Fault::kCorruptReply) TRY(outcome_of(injected));
    const auto found = objects.find(name);
    if (found == objects.end()) return fail(Errc::kNotFound, name + " is missing");
    std::vector<std::byte> bytes = found->second;
    if (injected == Fault::kCorruptReply && !bytes.empty()) bytes[bytes.size() / 2] ^= std::byte{2};
    return bytes;
  }
  [[nodiscard]] Result<void> put(const std::string& name, Bytes bytes) override {
    const Fault injected = fault_of(Call::kPut, name);
    if (happens(injected)) {
      objects[name].assign(bytes.begin(), bytes.end());
      written[name] = clock;
      if (observer) observer(Event::kWritten, name);
    }
    return outcome_of(injected);
  }
  [[nodiscard]] Result<void> remove(const std::string& name) override {
    if (observer) observer(Event::kRemoveRequested, name);
    const Fault injected = fault_of(Call::kRemove, name);
    if (happens(injected)) erase(name);
    return outcome_of(injected);
  }
  [[nodiscard]] Result<WallTime> now() override { return clock; }
  [[nodiscard]] Result<void> include_old_versions() override { return versions_lookup; }

 private:
  [[nodiscard]] Fault fault_of(Call call, const std::string& name) const {
    return fault ? fault(call, name) : Fault::kNone;
  }
  static bool happens(Fault injected) {
    return injected == Fault::kNone || injected == Fault::kReplyIsLost;
  }
  static Result<void> outcome_of(Fault injected) {
    if (injected == Fault::kNone) return {};
    if (injected == Fault::kRefused) return fail(Errc::kPermissionDenied, "the store refuses");
    return fail(Errc::kUnavailable, "the store failed");
  }
};

}  // namespace lignum::jepsen
