#pragma once

#include <cstdint>
#include <string_view>

#include "router/catalog/catalog_view.h"
#include "router/publish/pending_publish.h"

namespace segue::router {

struct DroppedCopies {
  std::uint64_t count = 0;
  std::string_view example;  // a queue's name, valid until the catalog changes
};

/// Removes the temporary and the deleted queues from the targets of an unsent publish.
DroppedCopies drop_temporary_copies(const CatalogView& catalog, PendingPublish& publish);

}  // namespace segue::router
