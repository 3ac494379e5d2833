#pragma once

#include "common/base/range_set.h"

namespace segue::node {

using segue::NumberRange;
using segue::RangeSet;

}  // namespace segue::node
