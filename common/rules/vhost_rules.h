#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

// The virtual host operations of CatalogRules.

/// Maximum number of virtual hosts in a cluster.
inline constexpr std::size_t kMaxVhosts = 1000;

/// Creates or updates a virtual host. Fails with PRECONDITION_FAILED for an invalid name or for
/// different limits without `update`, and with RESOURCE_ERROR at kMaxVhosts.
void decide_declare_vhost(const CatalogState& state, const v1::DeclareVhostOp& operation,
                          CatalogDecision& decision);
/// Marks a virtual host as closing, which blocks new objects until deletion_step() removes it.
/// Fails with ACCESS_REFUSED for "/".
void decide_delete_vhost(const CatalogState& state, const std::string& name,
                         CatalogDecision& decision);
/// Returns NOT_FOUND for an unknown virtual host, or RESOURCE_ERROR if it has reached max_queues.
Status check_room_for_queue(const CatalogState& state, const std::string& vhost);

/// Computes the next batch of roughly `max` changes that empty a closing virtual host. Apply them
/// before calling again. Returns true for the final batch, which deletes the virtual host itself.
bool deletion_step(const CatalogState& state, const std::string& vhost, std::size_t max,
                   std::vector<v1::CatalogChange>& changes);

}  // namespace segue
