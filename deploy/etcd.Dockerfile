# Debian's etcd, for the highly available variants of the compose topology and the Helm chart.
#   docker build -t segue-etcd -f deploy/etcd.Dockerfile .
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends etcd-server etcd-client openssl \
    && rm -rf /var/lib/apt/lists/* /var/lib/etcd \
    && useradd --system --uid 10001 segue
COPY deploy/make-etcd-certificate.sh /etc/segue/
# The user is the same as in Segue's image, so that the nodes can read the certificate's key.
RUN install -d -o segue -g segue -m 700 /etc/segue/etcd /var/lib/etcd
USER segue
VOLUME /var/lib/etcd
WORKDIR /etc/segue/etcd
# Members and clients must present a certificate that ca.crt has signed. Members are not also checked by
# address, because a replaced container gets a new one before DNS shows it. At the default log level,
# etcd 3.4 logs a warning about the client's certificate for every request of a node.
ENV ETCD_DATA_DIR=/var/lib/etcd/data \
    ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:2379 ETCD_CLIENT_CERT_AUTH=true \
    ETCD_TRUSTED_CA_FILE=ca.crt ETCD_CERT_FILE=tls.crt ETCD_KEY_FILE=tls.key \
    ETCD_LISTEN_PEER_URLS=https://0.0.0.0:2380 ETCD_PEER_CLIENT_CERT_AUTH=true \
    ETCD_PEER_TRUSTED_CA_FILE=ca.crt ETCD_PEER_CERT_FILE=tls.crt ETCD_PEER_KEY_FILE=tls.key \
    ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION=true \
    ETCD_LISTEN_METRICS_URLS=http://0.0.0.0:2381 ETCD_AUTO_COMPACTION_RETENTION=1h ETCD_LOGGER=zap \
    ETCD_LOG_LEVEL=error \
    ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=tls.crt ETCDCTL_KEY=tls.key
EXPOSE 2379 2380 2381
CMD ["etcd"]
