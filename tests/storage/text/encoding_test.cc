#include "storage/text/encoding.h"

#include <gtest/gtest.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace lignum::encoding_test {
namespace {

std::string json_string(std::string_view text, JsonStyle style) {
  std::string out;
  append_json(text, out, style);
  return out;
}

// RFC 4648, section 10.
TEST(Encoding, MatchesRfc4648Vectors) {
  constexpr std::array<std::string_view, 7> kEncoded = {"",         "Zg==",     "Zm8=",    "Zm9v",
                                                        "Zm9vYg==", "Zm9vYmE=", "Zm9vYmFy"};
  for (std::size_t size = 0; size < kEncoded.size(); ++size) {
    const std::string bytes("foobar", size);
    const std::string_view padded = kEncoded.at(size);
    const std::string_view unpadded = padded.substr(0, padded.find('='));
    EXPECT_EQ(encode_base64(bytes), padded);
    EXPECT_EQ(decode_base64(padded), bytes);
    EXPECT_EQ(encode_base64url(bytes), unpadded);
    EXPECT_EQ(decode_base64url(unpadded), bytes);
    EXPECT_EQ(encode_hex(bytes), std::string("666f6f626172", 2 * size));
  }
}

TEST(Encoding, Base64VariantsDifferInTwoDigits) {
  EXPECT_EQ(encode_base64("\xFB\xFF\xBF"), "+/+/");
  EXPECT_EQ(encode_base64url("\xFB\xFF\xBF"), "-_-_");
}

TEST(Encoding, Base64RoundTripsEveryByte) {
  std::string bytes;
  for (int byte = 0; byte < 256; ++byte) {
    bytes += static_cast<char>(byte);
    EXPECT_EQ(decode_base64(encode_base64(bytes)), bytes);
    EXPECT_EQ(decode_base64url(encode_base64url(bytes)), bytes);
  }
}

TEST(Encoding, RejectsNonCanonicalBase64) {
  for (const char* text : {"Z", "Zg", "Zg=", "Zg===", "Zh==", "Zm9=", "Z===", "====", "Zg==Zg==",
                           "Zm9v\n", " Zm9v", "-_-_"}) {
    EXPECT_FALSE(decode_base64(text)) << text;
  }
  for (const char* text : {"Z", "Zg==", "Zh", "Zm9", "Zm9v\n", "+/+/"}) {
    EXPECT_FALSE(decode_base64url(text)) << text;
  }
}

TEST(Encoding, HexIsLowercase) {
  EXPECT_EQ(encode_hex(std::string_view("\x00\x0F\xAB\xFF", 4)), "000fabff");
  EXPECT_TRUE(is_lowercase_hex(""));
  EXPECT_TRUE(is_lowercase_hex("0123456789abcdef"));
  EXPECT_FALSE(is_lowercase_hex("AB"));
  EXPECT_FALSE(is_lowercase_hex("0g"));
}

TEST(Encoding, JsonEscapesQuotesAndControlCharacters) {
  for (const JsonStyle style : {JsonStyle::kData, JsonStyle::kLogLine}) {
    EXPECT_EQ(json_string("", style), R"("")");
    EXPECT_EQ(json_string("a\"\\\n\t\x01\x7F/", style), R"("a\"\\\n\t\u0001\u007f/")");
    EXPECT_EQ(json_string("é€", style), R"("é€")");
  }
}

TEST(Encoding, JsonStyleSelectsCarriageReturnAndReplacement) {
  EXPECT_EQ(json_string("\r\xFF", JsonStyle::kData), "\"\\u000d\xEF\xBF\xBD\"");
  EXPECT_EQ(json_string("\r\xFF", JsonStyle::kLogLine), R"("\r\ufffd")");
  // Each byte of a surrogate is invalid.
  EXPECT_EQ(json_string("\xED\xA0\x80", JsonStyle::kLogLine), R"("\ufffd\ufffd\ufffd")");
}

TEST(Encoding, LowercaseChangesOnlyAsciiLetters) {
  EXPECT_EQ(ascii_lowercase("@AZ[az É"), "@az[az É");
  EXPECT_TRUE(equal_ignoring_case("Bearer", "bEARER"));
  EXPECT_FALSE(equal_ignoring_case("Bearer", "Bear"));
  EXPECT_FALSE(equal_ignoring_case("[", "{"));
}

TEST(Encoding, StripRemovesOnlyTheGivenCharacters) {
  EXPECT_EQ(strip(" \t\r\na b\r\n"), "a b");
  EXPECT_EQ(strip(" \ta\t ", " "), "\ta\t");
  EXPECT_EQ(strip_left(" a "), "a ");
  EXPECT_EQ(strip_right(" a "), " a");
  EXPECT_EQ(strip("  "), "");
  EXPECT_EQ(strip(""), "");
}

TEST(Encoding, IntegerMustFillTheTextAndFitItsType) {
  EXPECT_EQ(parse_integer<std::uint16_t>("065535"), 65'535);
  EXPECT_EQ(parse_integer<int>("-7"), -7);
  for (const char* const text : {"", "65536", "-1", "+1", " 1", "1 ", "1KiB", "1.0"}) {
    EXPECT_FALSE(parse_integer<std::uint16_t>(text)) << text;
  }
}

}  // namespace
}  // namespace lignum::encoding_test
