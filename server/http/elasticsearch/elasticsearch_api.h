#pragma once

// What the HTTP service must know about Elasticsearch's clients to refuse their requests before the
// handler, serve_elasticsearch() in routes.h, runs.

#include "raft/base/error.h"
#include "server/http/exchange.h"
#include "server/http/request.h"

namespace lignum::server::http {

// True for the paths below /es.
[[nodiscard]] bool is_elasticsearch(const Request& request);

// True if an exceeded quota must be reported for each document, which requires decoding the
// request. The bulk helper of the Node.js client, which pino uses, retries such documents, but
// stops for good after a failed request. rsyslog and syslog-ng, in contrast, retry only requests by
// default.
[[nodiscard]] bool retries_only_items(const Request& request);

// Like reply_to(), in Elasticsearch's format.
[[nodiscard]] Reply elasticsearch_error(const Error& error);

}  // namespace lignum::server::http
