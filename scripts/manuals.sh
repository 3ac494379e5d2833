#!/usr/bin/env bash
# Generates man pages and shell completion from the programs' own help: scripts/manuals.sh BIN_DIR SHARE_DIR
set -euo pipefail
PATH=$(realpath "$1"):$PATH
share=$2
version=$(segue --version | cut -d ' ' -f 2)
mkdir -p "$share"/{man/man1,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}

# page COMMAND SUMMARY [HELP]: help2man runs `COMMAND --help`, or `COMMAND HELP`. A page is named after the command, with
# hyphens.
page() {
  local name=${1// /-}
  printf '[NAME]\n%s \\- %s\n[SEE ALSO]\n.BR segue (1)\n' "$name" "$2" |
    help2man --no-info --include /dev/stdin --version-string "$version" --source "Segue $version" \
      --help-option "${3:---help}" "$1" |
    sed "s/^\.TH [^\"]*/.TH ${name^^} /" | gzip -9n >"$share/man/man1/$name.1.gz"
}

page segue 'operate a Segue cluster, and publish and consume messages' 'help --all'
page segue-node 'store the queues of a Segue cluster'
page segue-router 'serve the clients of a Segue cluster'
page segue-server 'run a Segue broker in one process'
segue help --all | sed -n '/^Global options:/q; s/^  //p' | while IFS= read -r line; do
  summary=${line#*  }
  page "segue ${line%%  *}" "${summary#"${summary%%[! ]*}"}"
done

segue completion bash >"$share/bash-completion/completions/segue"
segue completion zsh >"$share/zsh/vendor-completions/_segue"
segue completion fish >"$share/fish/vendor_completions.d/segue.fish"
