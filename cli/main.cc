#include <string>
#include <vector>

#include "cli/args/command.h"
#include "cli/shovel/broker_url.h"
#include "cli/terminal/console.h"
#include "common/zmq/zmq_socket.h"

int main(int argc, char** argv) {
  // `signals` must be created before any thread starts, so that all threads inherit its signal
  // mask.
  segue::ShutdownSignals signals;
  segue::cli::Console console(
      {.in = 0, .out = 1, .error = 2, .stop = signals.fd(), .take_signal = [&] {
         return signals.take();
       }});
  const std::vector<std::string> arguments(argv + 1, argv + argc);
  for (int i = 1; i < argc; ++i) segue::cli::hide_password(argv[i]);
  return segue::cli::run_command(arguments, console, segue::cli::command_table());
}
