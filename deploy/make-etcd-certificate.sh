#!/bin/sh
# Usage: make-etcd-certificate.sh HOST...
# Creates ca.crt, tls.crt and tls.key in the current directory, unless they exist. The certificate is
# self-signed and valid for ten years. The etcd members and the nodes all use it, and trust no other.
set -eu
[ ! -e ca.crt ] || exit 0
umask 077

# etcd's HTTP gateway refuses a client certificate with a common name once etcd has users.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj /O=segue-etcd \
  -addext "subjectAltName=$(printf 'DNS:%s,' "$@")IP:127.0.0.1" -out tls.crt -keyout tls.key
cp tls.crt ca.crt
