#pragma once

#include "segue/check.h"  // the definitions are in a public header, for segue/status.h to use
