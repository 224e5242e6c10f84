// Implements ModelNode, which serves the model cluster over RPC.

#include "tests/net/model_node.h"

#include <boost/asio/executor_work_guard.hpp>
#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/rpc/rpc_server.h"
#include "net/tls/tls_server.h"
#include "net/wire/rpc_session.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "tests/net/model_cluster.h"

namespace lignum::net {

ModelNode::ModelNode(std::uint16_t port, std::shared_ptr<const TlsServer> tls)
    : work_(boost::asio::make_work_guard(io_)) {
  RpcServerOptions options;
  options.port = port;
  options.tls = std::move(tls);
  options.session.hello.set_protocol_version(1);
  server_ = std::make_unique<RpcServer>(std::move(options), std::vector{&io_}, *this);
  const auto started = server_->start();
  CHECK(started.has_value());
  thread_ = std::thread([this] { io_.run(); });
}

ModelNode::~ModelNode() {
  {
    const MutexLock lock(mutex_);
    parked_.clear();
  }
  server_->stop();
  work_.reset();
  thread_.join();
}

void ModelNode::greet(const RequestContext& context, Reply reply) {
  const MutexLock lock(mutex_);
  guests_.push_back(context);
  wire::Response response;
  if (turn_away_) {
    response.mutable_failure()->set_code(static_cast<std::uint32_t>(turn_away_->code()));
    response.mutable_failure()->set_message(turn_away_->message());
  }
  reply(std::move(response), {});
}

std::vector<RequestContext> ModelNode::guests() {
  const MutexLock lock(mutex_);
  return guests_;
}

void ModelNode::reject_client(Error why) {
  const MutexLock lock(mutex_);
  turn_away_ = std::move(why);
}

void ModelNode::handle(const RequestContext& /*context*/, wire::Request request, Payload payload,
                       Reply reply) {
  const MutexLock lock(mutex_);
  cluster_.set_wall(wall_ += Duration(10));
  if (request.has_append() && refusals_ > 0) {
    --refusals_;
    reply(ModelCluster::failure(request, Errc::kNotLeader).response, {});
    return;
  }
  answer({.request = std::move(request), .payload = std::move(payload), .reply = std::move(reply)});
  reply_to_parked();
}

void ModelNode::answer(Parked parked) {
  if (parked.request.has_stat()) {
    wire::Response response;
    response.mutable_stat()->set_version("model");
    parked.reply(std::move(response), {});
    return;
  }
  if (parked.request.has_append() && holding_) {
    parked_.push_back(std::move(parked));
    return;
  }
  auto answer = cluster_.handle(parked.request, parked.payload.bytes());
  if (answer) {
    parked.reply(std::move(answer->response), {answer->payload});
  } else {
    parked_.push_back(std::move(parked));
  }
}

void ModelNode::reply_to_parked() {
  for (Parked& parked : std::exchange(parked_, {})) answer(std::move(parked));
}

void ModelNode::refuse_appends(int count) {
  const MutexLock lock(mutex_);
  refusals_ = count;
}

void ModelNode::hold_appends() {
  const MutexLock lock(mutex_);
  holding_ = true;
}

void ModelNode::release_appends() {
  const MutexLock lock(mutex_);
  holding_ = false;
  reply_to_parked();
}

std::string ModelNode::address() const { return "127.0.0.1:" + std::to_string(server_->port()); }

}  // namespace lignum::net
