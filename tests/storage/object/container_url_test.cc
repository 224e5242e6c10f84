// Tests where the token of a container may be sent. No test here opens a socket.

#include "storage/object/container_url.h"

#include <gtest/gtest.h>

namespace lignum::storage::container_url_test {
namespace {

TEST(ContainerUrl, IsSafeWithTlsOrOnLoopbackOrAtAnAgent) {
  for (const char* url :
       {"https://192.0.2.1/", "http://localhost:80/", "http://127.0.0.2:1/", "http://[::1]/",
        "http://169.254.170.2/v2", "http://169.254.170.23/v1", "http://[fd00:ec2::23]/v1"}) {
    EXPECT_TRUE(is_safe_container_url(url)) << url;
  }
}

TEST(ContainerUrl, IsUnsafeInPlainTextToAnyOtherHost) {
  for (const char* url :
       {"http://192.0.2.1/", "http://10.0.0.1/", "http://169.254.169.254/",
        "http://127.0.0.1.example/", "http://localhost:1@192.0.2.1/", "file:///x"}) {
    EXPECT_FALSE(is_safe_container_url(url)) << url;
  }
}

}  // namespace
}  // namespace lignum::storage::container_url_test
