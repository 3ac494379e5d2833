#!/bin/sh
# Usage: make-secrets.sh [--etcd HOST]...
# Creates the keys, the first administrator's password and etcd's certificate for Compose. Keeps existing files.
set -eu
cd /etc/segue/secrets
umask 077

for key in cluster.key router.key; do
  [ -e "$key" ] || segue keygen "$key"
done
# Base32 needs no escaping in a URL.
[ -s admin-password ] || head -c 20 /dev/urandom | base32 >admin-password
# ca.crt is written last, so any other file without it is left from an interrupted start.
if [ $# -gt 0 ] && [ ! -e ../etcd/ca.crt ]; then
  rm -f ../etcd/tls.*
  segue keygen ../etcd "$@"
fi

# These settings let the `segue` command log in from inside the containers.
[ -s cli.json ] || cat >cli.json <<END
{"user": "admin", "password": "$(cat admin-password)", "router_key_file": "$PWD/router.key.pub"}
END
