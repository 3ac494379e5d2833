#include "router/publish/property_checks.h"

#include <gtest/gtest.h>

namespace segue::router {
namespace {

TEST(PropertyChecks, AnExpirationIsAnInteger) {
  v1::Properties properties;
  properties.set_expiration("60000");
  EXPECT_FALSE(bad_property(properties));
  properties.set_expiration("soon");
  ASSERT_TRUE(bad_property(properties));
  EXPECT_EQ(bad_property(properties)->entity(), "expiration");
}

}  // namespace
}  // namespace segue::router
