#pragma once

// Keeps the memory of logd and logctl out of core dumps. It contains the cluster token, keys and
// records, and crash reporters store dumps outside the data directory or upload them.

#include <linux/prctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>

#include <cstdlib>
#include <string_view>

namespace lignum {

// Disables core dumps of this process, unless LIGNUM_CORE_DUMPS=1 is in its environment. Only root
// can then attach a debugger. A program calls this before it reads a secret; a library must not.
inline void disable_core_dumps() {
  const char* const allowed = std::getenv("LIGNUM_CORE_DUMPS");
  if (allowed != nullptr && std::string_view(allowed) == "1") return;
  // The kernel ignores the limit if it pipes dumps to a program, so this flag is essential. The
  // limit covers emulators, which write their own dumps, and child processes, which lose the flag.
  ::prctl(PR_SET_DUMPABLE, 0);
  rlimit limit{};
  ::getrlimit(RLIMIT_CORE, &limit);
  limit.rlim_cur = 0;
  ::setrlimit(RLIMIT_CORE, &limit);
}

}  // namespace lignum
