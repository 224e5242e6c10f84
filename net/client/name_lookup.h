#pragma once

// Resolves host names for clients and for the links between nodes.
//
// The name of a stopped container or pod can take many seconds to fail. The resolver of Asio would
// make all other names wait for it, and also the destructor of its io_context.

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/system/error_code.hpp>
#include <string>

#include "raft/base/function.h"

namespace lignum::net {

using NameLookupDone = void(boost::system::error_code,
                            boost::asio::ip::tcp::resolver::results_type);

// Calls `done` on `executor`, but not during this call, nor after its context has stopped. Each
// name that is being looked up has one thread in the process, for which nothing waits at the end.
// Results are not cached. Thread-safe.
void look_up_name(const boost::asio::any_io_executor& executor, const std::string& host,
                  const std::string& port, MoveOnlyFunction<NameLookupDone> done);

}  // namespace lignum::net
