#pragma once

// What the HTTP service must know about Elasticsearch's clients to refuse their requests before the
// handler, serve_elasticsearch() in routes.h, runs.

#include "raft/base/error.h"
#include "server/http/exchange.h"
#include "server/http/request.h"

namespace lignum::server::http {

// True for the paths below /es.
[[nodiscard]] bool is_elasticsearch(const Request& request);

// Like reply_to(), in Elasticsearch's format.
[[nodiscard]] Reply elasticsearch_error(const Error& error);

}  // namespace lignum::server::http
