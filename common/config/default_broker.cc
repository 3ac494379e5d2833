#include "common/config/default_broker.h"

#include <nlohmann/json.hpp>

#include "common/config/yaml_text.h"

namespace segue {

Result<std::string> default_broker_yaml() {
  SEGUE_ASSIGN_OR_RETURN(broker, parse_yaml(packaged_config(), "the default configuration"));
  // Existing data directories of segue-server belong to a cluster with this name.
  broker["cluster"] = "segue";
  // Without the key, a container's memory limit applies.
  broker.erase("memory_limit");
  return yaml_text(broker);
}

}  // namespace segue
