// Compares the Kafka protocol with the native protocol by alternately writing and reading the same
// batches over one connection each. Usage: kafka_bench PORT, against a single local node.

#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/types.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/buffers.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "storage/format/byte_order.h"
#include "storage/format/compression.h"
#include "storage/format/record_batch_builder.h"

namespace lignum::server::kafka {

namespace {

constexpr int kPairs = 5;
// The number of requests that an idempotent Kafka producer keeps in flight.
constexpr std::size_t kInFlight = 5;
constexpr std::int32_t kFetchBytes = 1 << 20;

struct Load {
  std::size_t record_bytes = 0;
  std::size_t records_in_batch = 0;
  std::size_t batches = 0;
};

// Single records, then the batch sizes of the Java client and the native client.
constexpr std::array<Load, 4> kLoads = {{
    {.record_bytes = 100, .records_in_batch = 1, .batches = 5000},
    {.record_bytes = 100, .records_in_batch = 150, .batches = 4000},
    {.record_bytes = 1024, .records_in_batch = 16, .batches = 4000},
    {.record_bytes = 1024, .records_in_batch = 250, .batches = 500},
}};

// One connection, and the stream that it uses.
class Wire {
 public:
  Wire(std::uint16_t port, StreamDescription stream)
      : stream_(std::move(stream)), socket_(::socket(AF_INET, SOCK_STREAM, 0)) {
    const sockaddr_in address{.sin_family = AF_INET,
                              .sin_port = htons(port),
                              .sin_addr = {.s_addr = htonl(INADDR_LOOPBACK)},
                              .sin_zero = {}};
    CHECK(::connect(socket_, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0);
    const int on = 1;
    ::setsockopt(socket_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
  }
  ~Wire() { ::close(socket_); }
  Wire(const Wire&) = delete;
  Wire& operator=(const Wire&) = delete;

 protected:
  void send(std::span<const Payload> buffers) {
    out_.clear();
    for (const Payload& chunk : buffers)
      out_.insert(out_.end(), chunk.bytes().begin(), chunk.bytes().end());
    CHECK(::send(socket_, out_.data(), out_.size(), 0) == static_cast<ssize_t>(out_.size()));
  }
  void receive_into(auto& buffer) const {
    const std::span<std::byte> space = buffer.prepare();
    const ssize_t bytes = ::recv(socket_, space.data(), space.size(), 0);
    CHECK(bytes > 0);
    buffer.commit(static_cast<std::size_t>(bytes));
  }

  const StreamDescription stream_;

 private:
  const int socket_;
  std::vector<std::byte> out_;
};

class NativeWire : public Wire {
 public:
  NativeWire(std::uint16_t port, StreamDescription stream) : Wire(port, std::move(stream)) {
    wire::Request hello;
    hello.mutable_hello()->set_protocol_version(net::kProtocolVersion);
    ask(hello, {});
    static_cast<void>(reply());
  }
  void write(const Payload& batch) {
    wire::Request request;
    request.mutable_append()->set_stream(stream_.id.value());
    ask(request, batch);
  }
  void await_ack() { static_cast<void>(reply()); }
  // Returns the total size of the batches in bytes.
  std::size_t read(std::uint64_t offset) {
    wire::Request request;
    request.mutable_read()->set_stream(stream_.id.value());
    request.mutable_read()->set_from_offset(offset);
    request.mutable_read()->set_bytes_max(kFetchBytes);
    ask(request, {});
    return reply();
  }

 private:
  void ask(wire::Request& request, const Payload& payload) {
    request.set_id(++last_id_);
    send(std::vector{Payload(net::encode_message(request, std::span(&payload, 1))), payload});
  }
  std::size_t reply() {
    for (;; receive_into(reader_)) {
      const auto message = reader_.next().value();
      if (!message) continue;
      wire::Response response;
      CHECK(response.ParseFromArray(message->header.data(),
                                    static_cast<int>(message->header.size())));
      CHECK(!response.has_failure());
      return message->payload.size();
    }
  }

  net::MessageReader reader_{{}};
  std::uint64_t last_id_ = 0;
};

class KafkaWire : public Wire {
 public:
  using Wire::Wire;
  void write(const Payload& batch) {
    Produce request{.timeout_ms = 30'000,
                    .topics = {{.name = stream_.name, .partitions = {{.records = {{batch}}}}}}};
    ask({.key = 0, .version = 7}, request);
  }
  void await_ack() { static_cast<void>(reply<Produce>(7)); }
  std::size_t read(std::uint64_t offset) {
    Fetch request{.wait_ms = 500,
                  .bytes_min = 1,
                  .bytes_max = kFetchBytes,
                  .topics = {{.name = stream_.name,
                              .partitions = {{.offset = static_cast<std::int64_t>(offset),
                                              .bytes_max = kFetchBytes}}}}};
    ask({.key = 1, .version = 11}, request);
    return reply<Fetch>(11).records.buffers.at(0).size();
  }

 private:
  void ask(RequestHeader header, auto& request) {
    Writer writer(header.version);
    writer(header);
    writer(request);
    send(writer.frame());
  }
  template <class Request>
  Request::Response::Partition reply(std::int16_t version) {
    constexpr std::size_t kLength = sizeof(std::uint32_t);
    while (!input_.await(kLength)) receive_into(input_);
    const std::size_t size = load_be<std::uint32_t>(input_.unread());
    while (!input_.await(kLength + size)) receive_into(input_);
    Reader reader(input_.cut(2 * kLength, size - kLength), version);
    input_.pop();
    typename Request::Response response;
    reader(response);
    CHECK(reader.ok() && response.topics.at(0).partitions.at(0).error == Code::kNone);
    return response.topics[0].partitions[0];
  }

  net::ReadBuffer input_{sizeof(std::uint32_t), std::size_t{16} << 20};
};

// Records per second.
struct Rates {
  double write = 0;
  double read = 0;
};

template <class Protocol>
Rates measure(Client& client, std::uint16_t port, const Load& load, const Payload& batch) {
  using Clock = std::chrono::steady_clock;
  const std::size_t records = load.batches * load.records_in_batch;
  const auto rate = [records](Clock::time_point since) {
    return static_cast<double>(records) /
           std::chrono::duration<double>(Clock::now() - since).count();
  };
  Protocol wire(port, client.create_stream("kafka-bench", {.shards = 1}).value());
  Rates rates;
  auto begun = Clock::now();
  for (std::size_t i = 0; i < load.batches + kInFlight; ++i) {
    if (i >= kInFlight) wire.await_ack();
    if (i < load.batches) wire.write(batch);
  }
  rates.write = rate(begun);
  begun = Clock::now();
  for (std::size_t offset = 0; offset < records;) {
    offset += wire.read(offset) / batch.size() * load.records_in_batch;
  }
  rates.read = rate(begun);
  CHECK(client.request_deletion("kafka-bench", {.now = true}).has_value());
  return rates;
}

double median(std::vector<double> values) {
  std::ranges::sort(values);
  return values[values.size() / 2];
}

void compare(Client& client, std::uint16_t port, const Load& load) {
  BatchBuilder builder;
  const std::vector<std::byte> value(load.record_bytes, std::byte{'x'});
  for (std::size_t i = 0; i < load.records_in_batch; ++i) {
    CHECK(builder.add({.timestamp = 1, .value = Bytes(value)}).has_value());
  }
  const Payload batch(builder.build(std::nullopt, Codec::kNone).value());
  std::vector<double> writes, reads, written, read;
  for (int pair = 0; pair < kPairs; ++pair) {
    const Rates native = measure<NativeWire>(client, port, load, batch);
    const Rates kafka = measure<KafkaWire>(client, port, load, batch);
    writes.push_back(kafka.write / native.write);
    reads.push_back(kafka.read / native.read);
    written.push_back(kafka.write);
    read.push_back(kafka.read);
  }
  fmt::print("{:>5} B x {:<4} write {:.2f} ({:.0f} records/s)   read {:.2f} ({:.0f} records/s)\n",
             load.record_bytes, load.records_in_batch, median(writes), median(written),
             median(reads), median(read));
}

}  // namespace

}  // namespace lignum::server::kafka

// NOLINTNEXTLINE(bugprone-exception-escape): any failure ends the measurement
int main(int argc, char** argv) {
  using lignum::server::kafka::Load;
  if (argc != 2) {
    fmt::print(stderr, "usage: kafka_bench PORT\n");
    return 2;
  }
  const std::string port = argv[1];
  const auto client = lignum::Client::connect({.endpoints = {"127.0.0.1:" + port}}).value();
  fmt::print("Kafka protocol throughput relative to the native protocol; medians of paired runs\n");
  for (const Load& load : lignum::server::kafka::kLoads) {
    lignum::server::kafka::compare(*client, static_cast<std::uint16_t>(std::stoi(port)), load);
  }
}
