#pragma once

// The interface of a Raft group's replicated state machine, and a wrapper that adds the Raft
// configuration to its state.

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/config_history.h"
#include "raft/entry.h"
#include "storage/node/state_store.h"

namespace lignum::server {

// A deterministic state machine over the committed entries of one group.
//
// The state is an ordered set of key-value pairs. A checkpoint (LevelDB) writes only the pairs that
// changed since the previous checkpoint, so the stored pairs plus take_changes() must always be the
// whole state. Called only on the replica's reactor. Must not read a clock, the routing table or
// anything else that is not in the log.
class StateMachine {
 public:
  virtual ~StateMachine() = default;

  // Applies one committed entry. Gets every entry once, in index order. Entries of kinds that the
  // state machine does not use only advance the append time (the leader's timestamp) that it has
  // reached. kCorrupt: the entry contradicts the state (invariant A1); the replica halts and
  // reports corruption.
  virtual Result<void> apply(const Entry& entry) = 0;

  // Returns the pairs that changed since the last call, including deletions. The keys lack the
  // prefix by which the store separates groups.
  [[nodiscard]] virtual std::vector<storage::StateWrite> take_changes() = 0;
  // Visits every pair in key order.
  virtual void for_each(
      const CopyableFunction<void(std::string_view key, std::string_view value)>& visit) const = 0;
  // Adds one pair to an empty state machine, before the first apply(). kCorrupt if the pair cannot
  // be decoded.
  virtual Result<void> restore(std::string_view key, std::string_view value) = 0;
  // Deletes the whole state, so that restore() can start again.
  virtual void reset() = 0;
};

// A state machine together with the group's configuration (its members) at the last applied entry.
//
// The log defines the configuration, but its beginning is eventually deleted. So the configuration
// is also stored with the state, in checkpoints and snapshot files, as a pair with a key of its
// own. Owned by a replica, or by the code that opens the group at startup; called on the owner's
// thread.
class ConfiguredState final : public StateMachine {
 public:
  // Sorts before every key of a state machine.
  static constexpr std::string_view kKey = "!configuration";

  // `first` is the configuration until an entry or a restored pair changes it. `machine` must
  // outlive this object.
  ConfiguredState(StateMachine& machine, raft::ConfigAt first)
      : machine_(machine), first_(first), config_(std::move(first)) {}

  [[nodiscard]] const raft::ConfigAt& config() const { return config_; }
  // The value of the pair kKey. decode() fails with kCorrupt.
  [[nodiscard]] static std::string encode(const raft::ConfigAt& config);
  [[nodiscard]] static Result<raft::ConfigAt> decode(std::string_view value);

  Result<void> apply(const Entry& entry) override;
  [[nodiscard]] std::vector<storage::StateWrite> take_changes() override;
  void for_each(const CopyableFunction<void(std::string_view key, std::string_view value)>& visit)
      const override;
  Result<void> restore(std::string_view key, std::string_view value) override;
  void reset() override;

 private:
  StateMachine& machine_;
  raft::ConfigAt first_;
  raft::ConfigAt config_;
  // Initially true, because the store may lack the pair and every snapshot file needs it.
  bool changed_ = true;
};

}  // namespace lignum::server
