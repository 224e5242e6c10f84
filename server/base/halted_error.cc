#include "server/base/halted_error.h"

#include <string>
#include <utility>

#include <fmt/format.h>
#include "raft/base/error.h"

namespace lignum::server {

Error halted_error(const HaltedReplica& replica) {
  std::string text = fmt::format("group {} is halted on node {}: {}", replica.group.value(),
                                 replica.node.value(), replica.corruption);
  if (!replica.alone) return {Errc::kNotLeader, std::move(text)};
  text += replica.readable ? ". Appends are refused; readable records are still served"
                           : ". It could not be opened, so all requests are refused";
  if (replica.readable) text += ". Copy them before you stop that node";
  text +=
      ". To diagnose, stop the node and run 'logctl verify' on its data directory; see "
      "docs/operating/disk-failure.md";
  return {Errc::kHalted, std::move(text)};
}

}  // namespace lignum::server
