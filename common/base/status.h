#pragma once

#include "segue/status.h"  // Status is in a public header because the storage API uses it
