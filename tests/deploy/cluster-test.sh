#!/usr/bin/env bash
# Runs the commands of docs/how-to/set-up-a-cluster.md, and those that restore such a cluster, exactly as the pages
# show them. The machines are Debian containers with systemd and sshd. Called by `./dev test cluster`.
# With SEGUE_KEEP_MACHINES=1, a failed run leaves its containers running.
# Usage: tests/deploy/cluster-test.sh BIN_DIR [PART...], where the parts are new, convert and disaster.
set -euo pipefail
bin=$(realpath "${1:?usage: tests/deploy/cluster-test.sh BIN_DIR [PART...]}")
parts=("${@:2}")
[ ${#parts[@]} -gt 0 ] || parts=(new convert disaster)
cd "$(dirname "$0")/../.."
# shellcheck source=tests/deploy/test-lib.sh
. tests/deploy/test-lib.sh

readonly network=segue-cluster-$$
readonly guide=docs/how-to/set-up-a-cluster.md
readonly hosts=(desk mq1 mq2 mq3 mq4 mq5)

# on HOST COMMAND: runs a shell command as the operator.
on() {
  podman exec -i --user operator --workdir /home/operator -e USER=operator "$network-$1" \
    timeout 240 bash -ec "[ $1 != desk ] || export SEGUE_CONFIG=~/segue-cluster/cli.json; $2"
}
destroy() { for host in "$@"; do podman rm --force --time 0 "$network-$host" >/dev/null 2>&1 || true; done; }

cleanup() {
  local code=$?
  if [ "$code" -ne 0 ]; then
    [ -z "${SEGUE_KEEP_MACHINES:-}" ] || fail "keeping the containers $network-*"
    for host in "${hosts[@]:1}"; do on "$host" "sudo journalctl --no-pager -n 15 -u 'segue-*'" >&2 2>/dev/null || true; done
  fi
  destroy "${hosts[@]}"
  podman network rm "$network" >/dev/null 2>&1 || true
  rm -rf "$work"
  exit "$code"
}
trap cleanup EXIT
exec </dev/null

# follow HEADING N [HOST [PAGE]]: runs that block of the guide on the operator's computer, or on HOST.
follow() {
  local commands
  commands=$(block "${4:-$guide}" "$1" "$2" | sed "s|10.0.0.0/24|$subnet.0/24|")
  quietly on "${3:-desk}" "$commands"
}

# roll HEADING N: runs a block of the guide that waits with the guide's function.
roll() { quietly on desk "$(block $guide 'Restart the machines' 1; block $guide "$1" "$2")"; }

# boot HOST...: starts empty machines. Each name keeps its IP and MAC addresses, which the others have cached.
boot() {
  local host number names=()
  for number in "${!hosts[@]}"; do names+=(--add-host "${hosts[number]}:$subnet.1$number"); done
  for number in "${!hosts[@]}"; do
    host=${hosts[number]}
    [[ " $* " == *" $host "* ]] || continue
    # systemd needs CAP_SYS_ADMIN to set up the services' sandboxes, and sshd needs CAP_AUDIT_WRITE.
    quietly podman run --detach --name "$network-$host" --hostname "$host" --network "$network" "${names[@]}" \
      --ip "$subnet.1$number" --mac-address "02:00:00:00:00:1$number" \
      --systemd always --cap-add SYS_ADMIN,AUDIT_WRITE --cgroupns private \
      --security-opt apparmor=unconfined --ulimit nofile=20000:20000 --ulimit nproc=4096:4096 \
      localhost/segue-test-machine /lib/systemd/systemd
  done
  for host in "$@"; do eventually on "$host" 'systemctl is-active ssh multi-user.target'; done
}
# prepare HOST...: starts empty machines, and installs the packages.
prepare() {
  boot "$@"
  quietly on desk "$(block $guide 'Create the cluster' 1 | sed "s/mq1 mq2 mq3/$*/")"
}

# Publishes to eight queues until stop_publishing, which then requires every confirmed message in order.
start_publishing() {
  # shellcheck disable=SC2016  # the container expands the variables
  quietly on desk 'rm -f stop; for i in {1..8}; do segue queue declare q$i; segue binding create amq.fanout q$i; done'
  # shellcheck disable=SC2016
  on desk 'for ((i = 1; ; i++)); do [ ! -e stop ] || break; echo $i; sleep 0.2; done | tee sent |
    segue publish --exchange amq.fanout --lines --confirm --timeout 5m' >"$work/publish.log" 2>&1 &
  publisher=$!
}
stop_publishing() {
  on desk 'touch stop'
  wait "$publisher" || { cat "$work/publish.log" >&2; fail "publishing"; }
  # shellcheck disable=SC2016
  quietly on desk 'for i in {1..8}; do segue consume q$i --count $(wc -l <sent) --ack | cmp - sent; done'
}
leaders_are_home() { on desk 'segue shard list' | awk '$1 ~ /^[0-9]+$/ && $2 == $5 { home++ } END { exit home != 32 }'; }
process_ids() { for host in mq1 mq2 mq3; do on $host "systemctl show --value -p MainPID 'segue-*'"; done; }
served_certificate() { on desk "openssl s_client -connect $1 </dev/null 2>/dev/null | openssl x509 -noout -serial"; }
# is_renewed ADDRESS OLD_SERIALS
is_renewed() { [[ $(served_certificate "$1") == serial=* && $2 != *$(served_certificate "$1")* ]]; }

# balancer_has COUNT PATTERN: succeeds if that many lines of HAProxy's statistics match.
balancer_has() { [ "$(on desk 'echo show stat | sudo socat - /run/haproxy/admin.sock' | grep -c "$2")" = "$1" ]; }

# Gives the operator's computer packages of version 1.0.1, in which segue-node and cluster.yaml have changed.
make_next_version() {
  local package root=$work/next
  for package in "$work"/*.deb; do
    rm -rf "$root"
    dpkg-deb --raw-extract "$package" "$root"
    sed -i "s/$(dpkg-deb --field "$package" Version)/9:1.0.1/" "$root/DEBIAN/control"
    for file in "$root"/{usr/bin/segue-node,etc/segue/cluster.yaml}; do [ ! -e "$file" ] || echo >>"$file"; done
    quietly dpkg-deb -Znone --build "$root" "$work/next.package"
    quietly podman cp "$work/next.package" \
      "$network-desk:/home/operator/$(dpkg-deb --field "$package" Package)_1.0.1_all.deb"
  done
}

create_cluster() {
  destroy "${hosts[@]:1}"
  on desk 'rm -rf segue-cluster'
  boot mq1 mq2 mq3
  follow 'Create the cluster' 1
  follow 'Create the cluster' 2
  follow 'Create the cluster' 3
  grep -q '^Healthy, links between members are encrypted' "$work/quiet.log" || fail "the status lacks its summary"
}

part_new() {
  say "creating the cluster"
  create_cluster
  expect_output '^3 replicas' on mq3 'sudo segue status'
  expect_output '^active' on mq1 'systemctl is-active etcd'
  expect_output '^root:segue 640' on mq1 'stat -c "%U:%G %a" /etc/segue/machine.pem'
  expect_output '^root 600' on mq1 'stat -c "%U %a" /etc/segue/admin-password'
  expect_refusal 'No such file' on mq1 'sudo ls /etc/segue/cluster-ca.key'
  expect_refusal 'sudo' on mq1 'segue status --timeout 1s'

  say "connecting with AMQP and HTTPS, and to etcd without a certificate"
  local login
  login=admin:$(on desk 'cat segue-cluster/admin-password')
  amqp=(--url "amqp://$login@mq2")
  expect_amqp_round_trip podman exec "$network-desk"
  amqp=(--url "amqps://$login@mq2:5671" --cacert /home/operator/segue-cluster/cluster-ca.crt)
  expect_amqp_round_trip podman exec "$network-desk"
  expect_output '<html' on desk 'curl -fsS --cacert segue-cluster/cluster-ca.crt https://mq3:15671/'
  expect_refusal certificate on desk 'curl -fsS -k --tls-max 1.2 https://mq1:7379/version'

  say "restricting the networks that reach etcd"
  quietly on desk 'cp -r segue-cluster narrow'
  quietly on desk "segue cluster init --directory narrow --etcd-network $subnet.11 && scp narrow/mq1.bundle mq1:"
  expect_refusal 'node n2 on mq2 has the address' on mq1 'sudo segue cluster install mq1.bundle'
  quietly on desk "segue cluster init --directory narrow --etcd-network=$subnet.1{1,2,3}/32 && scp narrow/mq1.bundle mq1:"
  quietly on mq1 'sudo segue cluster install mq1.bundle'
  expect_output "^IPAddressAllow=.*$subnet.13/32" on mq1 'systemctl show segue-etcd'
  # systemd needs cgroup v2 and the right to load BPF programs for its filter, which a container may lack.
  if on desk 'curl -fsS -k --max-time 5 --tls-max 1.2 https://mq1:7379/version 2>&1 | grep -q certificate'; then
    echo "the filter is NOT enforced on these machines"
  else
    echo "the filter is enforced"
  fi
  eventually on mq2 'sudo segue doctor | grep "3 healthy members"'
  quietly on mq1 'sudo rm /etc/systemd/system/segue-etcd.service.d/networks.conf'
  if on mq1 'etcd --version | grep -q go1.19'; then expect_output CVE-2024-24783 on mq1 'sudo segue doctor || true'; fi
  quietly on desk 'scp segue-cluster/mq1.bundle mq1: && ssh mq1 sudo segue cluster install --yes mq1.bundle'

  say "failing over"
  follow 'Try a failover' 1
  grep -q '^orders .* n2' "$work/quiet.log" || fail "the guide freezes a node that does not lead the queue"
  follow 'Try a failover' 2
  grep -qx 1000 "$work/quiet.log" || fail "the last message was not consumed"
  follow 'Try a failover' 3

  say "checking a machine"
  eventually on desk "$(block $guide 'Check a machine' 1)"
  quietly on mq1 'sudo chmod 600 /etc/segue/cluster.key'
  expect_refusal 'chgrp segue /etc/segue/cluster.key' on mq1 'sudo segue doctor'
  quietly on mq1 'sudo systemctl disable segue-etcd'
  expect_refusal 'will not start after a reboot' on mq1 'sudo segue doctor'
  quietly on mq1 'sudo segue cluster install'
  eventually on mq1 'sudo segue doctor'

  say "changing a setting and renewing the certificates, without a restart"
  start_publishing
  local before serials
  before=$(process_ids)
  serials=$(served_certificate mq1:5671; served_certificate mq2:7379)
  on desk 'echo "logging: {level: warn}" >>segue-cluster/cluster.yaml'
  follow 'Change a setting' 1
  if grep 'needs a restart' "$work/quiet.log"; then fail "the log level needs no restart"; fi
  quietly on mq3 'sudo grep "level: warn" /etc/segue/cluster.yaml'
  follow 'Renew the certificates' 1
  if grep 'needs a restart' "$work/quiet.log"; then fail "new certificates need no restart"; fi
  for address in mq1:5671 mq2:7379; do eventually is_renewed $address "$serials"; done
  [ "$(process_ids)" = "$before" ] || fail "a process was restarted"
  stop_publishing

  start_publishing
  say "preparing for a load balancer, and restarting the machines in turn"
  quietly on desk "$(block $guide 'Add a load balancer' 1 | sed "s/10.0.8.4/$subnet.10/")"
  follow 'Change a setting' 1
  grep -q '^r3 needs a restart for routers..\.metrics_listen\.$' "$work/quiet.log" || fail "install names no restart"
  expect_refusal 'r1 needs a restart' on mq1 'sudo segue doctor'
  roll 'Restart the machines' 2
  stop_publishing
  expect_output '^ok  *restart' on mq1 'sudo segue doctor || true'
  follow 'Add a load balancer' 2
  amqp=(--url "amqp://$login@desk")
  expect_amqp_round_trip podman exec "$network-mq1"
  expect_output '<html' on mq1 'curl -fsSk -H "Host: localhost" https://desk:15671/'
  eventually balancer_has 3 ',UP,.*,L7OK,'

  say "upgrading"
  make_next_version
  start_publishing
  quietly on desk 'scp segue*_1.0.1_all.deb mq1:
    ssh mq1 sudo apt-get install -y -o Dpkg::Options::=--force-confold ./segue*_1.0.1_all.deb'
  expect_refusal 'n1 needs a restart for the installed version$' on mq1 'sudo segue doctor'
  roll Upgrade 1
  for host in mq1 mq2 mq3; do
    expect_output '^ok  *restart' on $host 'dpkg-query --show segue | grep 9:1.0.1 && { sudo segue doctor || true; }'
  done
  on desk 'rm segue*_1.0.1_all.deb'
  stop_publishing

  say "backing up and restoring"
  # A backup fails if a leader changes meanwhile, as they do for a few seconds after a restart.
  eventually leaders_are_home
  quietly on desk 'seq 500 | segue publish --queue orders --lines --confirm'
  follow 'Back up a cluster without a shared volume' 1 desk docs/how-to/backup-and-restore.md
  quietly on desk 'segue queue delete orders'
  # The second block must not touch the cluster unless the first has succeeded.
  if on desk "$(block docs/how-to/backup-and-restore.md 'Restore a replicated cluster' 2)" &>/dev/null; then
    fail "the guide switched to data that was not restored"
  fi
  quietly on desk 'segue status'
  for step in 1 2; do follow 'Restore a replicated cluster' $step desk docs/how-to/backup-and-restore.md; done
  quietly on desk 'segue consume orders --count 500 --ack | cmp - <(seq 500)'

  say "adding a machine"
  start_publishing
  prepare mq4
  follow 'Add a machine' 1
  eventually on desk 'segue status'
  stop_publishing

  say "replacing a machine at the same address, and one at another"
  start_publishing
  destroy mq2
  eventually on mq1 'sudo segue doctor | grep -v ^ok | tee /dev/stderr | tr -d "\n" |
    grep "machine mq2 is unreachable.*#replace-a-machine.*1 problem"'
  amqp=(--url "amqp://$login@desk")
  eventually on desk 'segue queue declare after-failover'
  # When HAProxy notices the failure, it also closes the connections that are still waiting for that machine.
  eventually balancer_has 1 '^segue,r2,.*,DOWN,'
  expect_amqp_round_trip podman exec "$network-mq1"
  prepare mq2
  follow 'Replace a machine' 1
  on desk 'cp segue-cluster/mq3.bundle old.bundle'
  destroy mq3
  prepare mq5
  follow 'Replace a machine' 2
  stop_publishing
  expect_output '3 healthy members' on mq5 'sudo segue doctor || true'

  say "installing the bundle of the removed machine"
  prepare mq3
  expect_refusal 'bundle is outdated' on desk 'scp old.bundle mq3: && ssh mq3 sudo segue cluster install old.bundle'
  # With cgroup v1, an orderly shutdown of systemd would delete the other containers' control groups.
  say "cutting the power of two machines in turn"
  for host in mq4 mq1; do
    quietly podman kill "$network-$host"
    quietly podman wait "$network-$host"
    quietly podman start "$network-$host"
    eventually on $host 'systemctl is-active segue.target'
    eventually on desk 'segue status'
  done
}

part_convert() {
  say "converting a single broker"
  destroy "${hosts[@]:1}"
  prepare mq1 mq2 mq3
  eventually on mq1 'segue status'
  quietly on mq1 'segue queue declare orders; seq 5000 | segue publish --queue orders --lines --confirm
    segue cluster init mq1 mq2 mq3 --from /etc/segue/cluster.yaml --directory early'
  expect_refusal 'has no users' on mq1 'sudo segue cluster install early/mq1.bundle'
  eventually on mq1 'sudo segue doctor'
  quietly on mq1 'echo old-password >password; segue user create admin --administrator --set-password password
    export SEGUE_USER=admin SEGUE_PASSWORD=old-password
    segue user create shop --set-password password; segue permission set shop --configure ".*" --write ".*" --read ".*"'
  # Without --from, the broker's data would be left out.
  quietly on mq1 'segue cluster init mq1 mq2 mq3 --directory mistake'
  expect_refusal 'may hold queues or users' on mq1 'sudo segue cluster install mistake/mq1.bundle'
  quietly on mq1 "exec <password; $(block $guide 'Convert a single broker' 1 | sed "s|10.0.0.0/24|$subnet.0/24|")"
  quietly on mq1 "$(block $guide 'Convert a single broker' 2 | sed '/cluster apply/,$d')"
  eventually on mq1 'sudo segue status | grep "Add the others"'
  expect_refusal 'no router uses node n3' on mq2 'sudo segue doctor'
  follow 'Convert a single broker' 2 mq1
  destroy mq1
  amqp=(--server mq2 --username shop --password old-password)
  eventually on mq3 'sudo segue queue declare after-failover'
  expect_amqp_round_trip podman exec "$network-desk"
  quietly on mq3 'sudo segue consume orders --count 4000 --ack | cmp - <(seq 4000)'

  say "replacing the converted machine, and then the certificate authority"
  prepare mq1
  quietly on mq2 'echo old-password | sudo segue cluster init --from /etc/segue/cluster.yaml --user admin --password-file -
    sudo chown -R operator segue-cluster'
  expect_refusal 'another certificate authority' on mq2 'sudo segue cluster install segue-cluster/mq2.bundle'
  # shellcheck disable=SC2016
  quietly on mq2 'for host in mq2 mq3 mq1; do
    scp segue-cluster/$host.bundle $host: && ssh $host sudo segue cluster install --yes $host.bundle; done'
  eventually on mq1 'sudo segue status'
  quietly on mq1 'sudo segue consume orders --count 1000 --ack | cmp - <(seq 4001 5000)'
}

part_disaster() {
  say "replacing two of three machines"
  create_cluster
  follow 'Try a failover' 1
  destroy mq1 mq2
  prepare mq1 mq2
  follow 'Replace two machines' 1
  quietly on desk 'segue consume orders --count 1000 --ack | cmp - <(seq 1000)'

  say "starting two machines without their data while the third is down"
  for host in mq1 mq2 mq3; do quietly on $host 'sudo systemctl stop segue.target'; done
  for host in mq1 mq2; do
    quietly on $host 'sudo find /var/lib/segue /var/lib/segue-etcd -mindepth 1 -delete
      sudo systemctl start segue.target'
  done
  for host in mq1 mq2; do eventually on $host 'sudo journalctl -u segue-etcd | grep "waits until all other members"'; done
  for host in mq1 mq2; do quietly on $host 'sudo test ! -e /var/lib/segue-etcd/data'; done
}

scripts/deps.sh --quiet package
prepare_podman
say "building the package and the machines' image"
deploy/debian/build.sh "$bin" "$work" >/dev/null
# The machines cannot reach the outside, so download the packages now, without installing them.
derive_image localhost/segue-test-machine \
  'RUN rm -f /usr/sbin/policy-rc.d /etc/apt/apt.conf.d/docker-clean' \
  "$(apt_install systemd dbus curl amqp-tools openssl socat ssh sudo)" \
  "RUN apt-get satisfy -y --download-only '$(dependencies "$work"), etcd-server, haproxy'" \
  'RUN useradd -m -s /bin/bash -N operator && echo "operator ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/operator' \
  'RUN echo "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel error" >/etc/ssh/ssh_config.d/test.conf' \
  'RUN runuser operator -c "ssh-keygen -q -t ed25519 -N \"\" -f ~/.ssh/id_ed25519; cp ~/.ssh/*.pub ~/.ssh/authorized_keys"'
quietly podman network create --internal --disable-dns "$network"
subnet=$(podman network inspect "$network" --format '{{(index .Subnets 0).Subnet}}')
subnet=${subnet%.*}

boot desk
for package in "$work"/*.deb; do quietly podman cp "$package" "$network-desk:/home/operator"; done
quietly on desk 'sudo apt-get install -y ./segue-cli_*.deb'
for part in "${parts[@]}"; do "part_$part"; done
say "cluster: all checks passed"
