#include "server/base/halted.h"

#include <string>
#include <utility>

#include <fmt/format.h>
#include "raft/base/error.h"

namespace lignum::server {

Error halted_error(const HaltedReplica& replica) {
  std::string text = fmt::format("group {} is halted on node {}: {}", replica.group.value(),
                                 replica.node.value(), replica.corruption);
  if (!replica.alone) return {Errc::kNotLeader, std::move(text)};
  text += replica.readable ? ". It accepts no appends; readable records are served"
                           : ". It could not be opened, so it accepts and serves nothing";
  if (replica.readable) text += ". Copy them before you stop that node";
  text +=
      ". 'logctl verify' on the data directory of the stopped node shows what is wrong: "
      "docs/operating/disk-failure.md";
  return {Errc::kHalted, std::move(text)};
}

}  // namespace lignum::server
