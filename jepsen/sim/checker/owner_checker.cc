#include "jepsen/sim/checker/owner_checker.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>

#include <fmt/format.h>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

void OwnerChecker::on_assigned(const std::string& assignment) {
  if (!stored_.contains(assignment)) violation("an assignment was not stored: " + assignment);
}

OwnerChecker::TenureId OwnerChecker::begin_tenure(const std::string& partition,
                                                  const std::string& member) {
  partitions_[partition].tenures.push_back(tenures_.size());
  tenures_.push_back({.partition = partition, .member = member, .from = world_.now()});
  return tenures_.size() - 1;
}

OwnerChecker::CommitId OwnerChecker::begin_commit(TenureId tenure, std::int64_t offset) {
  commits_.push_back({.tenure = tenure, .offset = offset, .invoked = world_.now()});
  return commits_.size() - 1;
}

void OwnerChecker::end_commit(CommitId commit, Outcome outcome) {
  Commit& ended = commits_.at(commit);
  ended.outcome = outcome;
  ended.returned = world_.now();
  if (outcome != Outcome::kOk) return check_not_refused(ended);
  partitions_.at(tenures_.at(ended.tenure).partition).acknowledged.push_back(commit);
  extend(ended.tenure, ended.invoked);
}

void OwnerChecker::on_fetched(const Fetched& fetched) {
  // The commit that was sent last, among those acknowledged before the request.
  const Commit* latest = nullptr;
  for (const CommitId id : partitions_[fetched.partition].acknowledged) {
    const Commit& each = commits_.at(id);
    if (each.returned >= fetched.invoked) continue;
    if (latest == nullptr || each.invoked > latest->invoked) latest = &each;
  }
  Commit* const seen =
      fetched.commit && *fetched.commit < commits_.size() ? &commits_[*fetched.commit] : nullptr;
  if (fetched.commit && (seen == nullptr || seen->offset != fetched.offset ||
                         tenures_.at(seen->tenure).partition != fetched.partition)) {
    return violation(
        fmt::format("offset {} of {} was never committed", fetched.offset, fetched.partition));
  }
  if (latest != nullptr && (seen == nullptr || seen->returned < latest->invoked)) {
    return violation(fmt::format("a commit is lost: {} has offset {}, but {} was acknowledged",
                                 fetched.partition, fetched.offset, latest->offset));
  }
  if (seen == nullptr) return;
  seen->fetched = true;
  check_not_refused(*seen);
  // A delayed commit has replaced the latest one, so it took effect after that was sent.
  extend(seen->tenure,
         std::max(seen->invoked, latest == nullptr ? seen->invoked : latest->invoked));
}

bool OwnerChecker::has_commit_since(const std::string& partition, MonotonicTime time) const {
  const auto found = partitions_.find(partition);
  return found != partitions_.end() && !found->second.acknowledged.empty() &&
         commits_.at(found->second.acknowledged.back()).invoked >= time;
}

void OwnerChecker::extend(TenureId id, MonotonicTime time) {
  Tenure& tenure = tenures_.at(id);
  tenure.until = std::max(tenure.until.value_or(time), time);
  for (const TenureId other_id : partitions_.at(tenure.partition).tenures) {
    const Tenure& other = tenures_.at(other_id);
    // A member that joins again may get the same generation once more.
    if (other.member == tenure.member || !other.until) continue;
    if (other.from >= *tenure.until || tenure.from >= *other.until) continue;
    const auto seconds = [](MonotonicTime at) { return to_seconds(at.time_since_epoch()); };
    return violation(fmt::format(
        "two members hold {}: {} from {:.6f} to {:.6f} s, and {} from {:.6f} to {:.6f} s",
        tenure.partition, tenure.member, seconds(tenure.from), seconds(*tenure.until), other.member,
        seconds(other.from), seconds(*other.until)));
  }
}

void OwnerChecker::check_not_refused(const Commit& commit) {
  if (!commit.fetched || commit.outcome != Outcome::kFailed) return;
  violation(fmt::format("a refused commit took effect: offset {} of {}", commit.offset,
                        tenures_.at(commit.tenure).partition));
}

void OwnerChecker::violation(const std::string& what) {
  world_.violate(Verdict::kSafety, "owner: " + what);
}

}  // namespace lignum::jepsen
