#!/bin/sh
# Creates the keys and the first administrator's password for compose.yaml. Keeps existing files.
set -eu
cd /etc/segue/secrets
umask 077

for key in cluster.key router.key; do
  [ -e "$key" ] || segue keygen "$key"
done
[ -s admin-password ] || head -c 24 /dev/urandom | base64 >admin-password

# These settings let the `segue` command log in from inside the containers.
[ -s cli.json ] || cat >cli.json <<END
{"user": "admin", "password": "$(cat admin-password)", "router_key_file": "$PWD/router.key.pub"}
END
