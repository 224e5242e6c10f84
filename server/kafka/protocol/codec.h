#pragma once

// Kafka's wire encoding, with which the server's Kafka front end reads requests and writes
// responses. Before KIP-482 ("flexible versions"), numbers are big-endian, strings have a 16-bit
// length, and bytes and arrays have a 32-bit length; a length of -1 means null.
//
// A message is a struct that lists its fields once, in wire order:
//
//     void fields(auto& f) { f(partition), f.since(9, leader_epoch), f(offset); }
//
// Reader and Writer both traverse that list. A field that a version lacks keeps its default.
//
// A request or response that declares kFlexibleFrom uses the flexible encoding from that version
// on: a length is an unsigned varint that holds the length plus 1 (0 means null), and every struct
// ends with tagged fields. The request or response header then also ends with tagged fields, which
// Reader and Writer handle as the beginning of the message body. Received tags are skipped, and
// none are sent. A struct that may be null is preceded by one byte, which is -1 for null.
//
// Nothing here performs I/O or uses shared state.

#include <compare>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "raft/base/payload.h"
#include "storage/format/byte_order.h"

namespace lignum::server::kafka {

// The error codes that Lignum sends, with Kafka's numbers and names.
enum class Code : std::int16_t {  // NOLINT(performance-enum-size): as on the wire
  kNone = 0,
  kOffsetOutOfRange = 1,
  kCorruptMessage = 2,
  kUnknownTopicOrPartition = 3,
  kLeaderNotAvailable = 5,
  kNotLeaderOrFollower = 6,
  kRequestTimedOut = 7,
  kMessageTooLarge = 10,
  kOffsetMetadataTooLarge = 12,
  kCoordinatorLoadInProgress = 14,
  kCoordinatorNotAvailable = 15,
  kNotCoordinator = 16,
  kInvalidTopic = 17,
  kNotEnoughReplicas = 19,
  kNotEnoughReplicasAfterAppend = 20,
  kInvalidRequiredAcks = 21,
  kIllegalGeneration = 22,
  kInconsistentGroupProtocol = 23,
  kInvalidGroupId = 24,
  kUnknownMemberId = 25,
  kInvalidSessionTimeout = 26,
  kRebalanceInProgress = 27,
  kInvalidCommitOffsetSize = 28,
  kTopicAuthorizationFailed = 29,
  kGroupAuthorizationFailed = 30,
  kClusterAuthorizationFailed = 31,
  kInvalidTimestamp = 32,
  kUnsupportedSaslMechanism = 33,
  kIllegalSaslState = 34,
  kUnsupportedVersion = 35,
  kTopicAlreadyExists = 36,
  kInvalidPartitions = 37,
  kInvalidReplicationFactor = 38,
  kInvalidReplicaAssignment = 39,
  kInvalidConfig = 40,
  kInvalidRequest = 42,
  kUnsupportedForMessageFormat = 43,
  kPolicyViolation = 44,
  kOutOfOrderSequenceNumber = 45,
  kInvalidProducerEpoch = 47,
  kSecurityDisabled = 54,
  kKafkaStorageError = 56,
  kSaslAuthenticationFailed = 58,
  kUnknownProducerId = 59,
  kNonEmptyGroup = 68,
  kGroupIdNotFound = 69,
  kUnsupportedCompressionType = 76,
  kGroupMaxSizeReached = 81,
  kFencedInstanceId = 82,
  kNoReassignmentInProgress = 85,
  kGroupSubscribedToTopic = 86,
  kInvalidRecord = 87,
  kUnknownTopicId = 100,
  kFencedMemberEpoch = 110,
  kUnreleasedInstanceId = 111,
  kUnsupportedAssignor = 112,
  kStaleMemberEpoch = 113,
  kMismatchedEndpointType = 114,
  kUnsupportedEndpointType = 115,
  kInvalidRegularExpression = 128,
};

// Kafka's UUID, as its two halves. All zeros means none.
struct Uuid {
  std::int64_t high = 0, low = 0;
  friend auto operator<=>(const Uuid&, const Uuid&) = default;
};

// Kafka's BYTES. Null is read as empty.
struct Blob {
  std::string bytes;
};

// Record batches back to back. Reader and Writer share these buffers instead of copying them. Null
// is read as no buffers.
struct Records {
  std::vector<Payload> buffers;
};

// The base of Reader and Writer (`Self`), which are the `f` of a message's fields(). version() is
// the API version of the message.
template <class Self>
class Fields {
 public:
  [[nodiscard]] std::int16_t version() const { return version_; }
  // since() visits a field that exists from version `first` on. between() visits a field that
  // exists in the versions from `first` to `last`, inclusive.
  void since(std::int16_t first, auto& field) {
    if (version_ >= first) static_cast<Self&>(*this)(field);
  }
  void between(std::int16_t first, std::int16_t last, auto& field) {
    if (version_ <= last) since(first, field);
  }

 private:
  friend Self;
  explicit Fields(std::int16_t version) : version_(version) {}
  // Reads or writes a struct.
  template <class Message>
  void visit(Message& message) {
    Self& self = static_cast<Self&>(*this);
    if constexpr (requires { Message::kFlexibleFrom; }) {
      flexible_ = version_ >= Message::kFlexibleFrom;
      if (flexible_) self.tags();
    }
    message.fields(self);
    if (flexible_) self.tags();
  }

  const std::int16_t version_;
  bool flexible_ = false;
};

// Decodes fields. After the first truncated or invalid field, ok() is false and the rest keep their
// defaults. Memory use is proportional to the actual input, not to the lengths that it declares.
class Reader : public Fields<Reader> {
 public:
  // Limit for the elements of all arrays together, because an element of a few bytes on the wire
  // becomes a much larger struct in memory. Tagged fields count as elements. Exceeding the limit
  // makes ok() false.
  static constexpr std::size_t kElementsMax = 200'000;

  Reader(Payload bytes, std::int16_t version)
      : Fields(version), bytes_(std::move(bytes)), cursor_(bytes_.bytes()) {}

  [[nodiscard]] bool ok() const { return ok_; }
  // The total number of array elements decoded so far.
  [[nodiscard]] std::size_t elements() const { return elements_; }
  // The bytes that were not read yet.
  [[nodiscard]] Payload rest() const {
    return bytes_.slice(cursor_.position(), cursor_.remaining());
  }

  // Each operator() decodes the next field into its argument. An optional is nullopt for null.
  template <std::signed_integral Number>
  void operator()(Number& number) {
    const auto read = ok_ ? cursor_.read_be<Number>() : std::nullopt;
    ok_ = read.has_value();
    if (read) number = *read;
  }
  void operator()(bool& flag);
  void operator()(Code& code);
  void operator()(Uuid& id) { (*this)(id.high), (*this)(id.low); }
  // Null is read as empty: some clients send it.
  void operator()(std::string& text);
  void operator()(std::optional<std::string>& text);
  void operator()(Blob& blob);
  void operator()(Records& records);
  template <class Element>
  void operator()(std::optional<std::vector<Element>>& array) {
    const auto count = take_count();
    if (!count) return array.reset();
    array.emplace();
    while (ok_ && array->size() < *count) (*this)(array->emplace_back());
  }
  template <class Element>
  void operator()(std::vector<Element>& array) {
    std::optional<std::vector<Element>> read;
    (*this)(read);
    if (read) array = *std::move(read);
  }
  template <class Message>
    requires requires(Message message, Reader reader) { message.fields(reader); }
  void operator()(Message& message) {
    visit(message);
  }
  template <class Message>
    requires requires(Message message, Reader reader) { message.fields(reader); }
  void operator()(std::optional<Message>& message) {
    std::int8_t present = -1;
    (*this)(present);
    if (present < 0) return message.reset();
    visit(message.emplace());
  }

 private:
  friend Fields;
  void tags();
  [[nodiscard]] std::int32_t take_varint();
  // Returns -1 for null. `Fixed` is the type of the length in the versions that are not flexible.
  template <class Fixed>
  [[nodiscard]] std::int32_t take_length();
  // take() and take_count() return nullopt for null, and after a failure.
  [[nodiscard]] std::optional<Bytes> take(std::int32_t length);
  [[nodiscard]] std::optional<std::size_t> take_count();
  // Counts elements against kElementsMax, and returns ok().
  [[nodiscard]] bool add_elements(std::int32_t count);

  const Payload bytes_;
  ByteCursor cursor_;
  std::size_t elements_ = 0;
  bool ok_ = true;
};

// Encodes fields. Strings are truncated to 32,767 bytes.
class Writer : public Fields<Writer> {
 public:
  explicit Writer(std::int16_t version) : Fields(version) {}

  // Returns everything that was written, preceded by its length as 32 bits. Call it once.
  [[nodiscard]] std::vector<Payload> frame();

  template <std::signed_integral Number>
  void operator()(Number number) {
    store_be<Number>({extend(sizeof(Number)), sizeof(Number)}, 0, number);
  }
  void operator()(bool flag) { (*this)(static_cast<std::int8_t>(flag)); }
  void operator()(Code code) { (*this)(std::to_underlying(code)); }
  void operator()(Uuid id) { (*this)(id.high), (*this)(id.low); }
  void operator()(const std::string& text);
  void operator()(const std::optional<std::string>& text);
  void operator()(const Blob& blob);
  void operator()(const Records& records);
  template <class Element>
  void operator()(std::vector<Element>& array) {
    put_length(static_cast<std::int32_t>(array.size()));
    for (Element& element : array) (*this)(element);
  }
  template <class Element>
  void operator()(std::optional<std::vector<Element>>& array) {
    if (array) return (*this)(*array);
    put_length(std::int32_t{-1});
  }
  template <class Message>
    requires requires(Message message, Writer writer) { message.fields(writer); }
  void operator()(Message& message) {
    visit(message);
  }
  template <class Message>
    requires requires(Message message, Writer writer) { message.fields(writer); }
  void operator()(std::optional<Message>& message) {
    (*this)(static_cast<std::int8_t>(message ? 1 : -1));
    if (message) visit(*message);
  }

 private:
  friend Fields;
  void tags() { put_varint(0); }
  void put_varint(std::uint32_t number);
  // A length of -1 means null. The type of `length` sets the encoded width, but only in the
  // versions that are not flexible.
  void put_length(std::signed_integral auto length) {
    if (!flexible_) return (*this)(length);
    put_varint(static_cast<std::uint32_t>(length + 1));
  }
  void append(std::string_view text);
  // Adds `count` bytes to the output, and returns their address for the caller to fill.
  [[nodiscard]] std::byte* extend(std::size_t count);

  // Begins with space for the length prefix. Only the first size_ bytes are output.
  std::vector<std::byte> bytes_ = std::vector<std::byte>(sizeof(std::int32_t));
  std::size_t size_ = sizeof(std::int32_t);
  // Records, and the positions in bytes_ at which they belong.
  std::vector<std::pair<std::size_t, Payload>> inserted_;
};

// The header of every request, after the length prefix.
struct RequestHeader {
  // The API key, which identifies the request type.
  std::int16_t key = 0;
  std::int16_t version = 0;
  // The correlation ID, which the reply repeats at its beginning.
  std::int32_t correlation = 0;
  // The client ID, a name that the client chooses.
  std::string client;
  void fields(auto& f) { f(key), f(version), f(correlation), f(client); }
};

}  // namespace lignum::server::kafka
