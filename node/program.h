#pragma once

namespace segue::node {

/// Runs segue-node with its command line, and returns the exit code. Call before starting a thread.
int run_program(int argc, char** argv);

}  // namespace segue::node
