#include "common/base/sharding.h"

#include <string>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/checksum.h"

namespace segue {

ShardId shard_of(std::string_view vhost, std::string_view queue_name, std::uint16_t shard_count) {
  SEGUE_CHECK(shard_count > 0);
  std::string key;
  key.reserve(sizeof(std::uint32_t) + vhost.size() + queue_name.size());
  append_le(key, static_cast<std::uint32_t>(vhost.size()));
  key += vhost;
  key += queue_name;
  return ShardId(static_cast<std::uint16_t>(xxh3_64(key) % shard_count));
}

}  // namespace segue
