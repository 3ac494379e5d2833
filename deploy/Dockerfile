# One image with all three programs: segue-router, segue-node, segue.
#   docker build -t segue -f deploy/Dockerfile .
FROM debian:bookworm-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends \
      g++ cmake ninja-build ccache pkg-config protobuf-compiler libprotobuf-dev libzmq3-dev cppzmq-dev \
      libsqlite3-dev libyaml-cpp-dev libspdlog-dev libfmt-dev libcli11-dev nlohmann-json3-dev libxxhash-dev libre2-dev libsodium-dev \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY CMakeLists.txt LICENSE ./
COPY cmake cmake
COPY common common
COPY storage storage
COPY node node
COPY router router
COPY client client
COPY cli cli
COPY demo demo
# Mount a compiler cache at /ccache to speed up the build. ccache hashes LANG, so pass the same value.
ENV CCACHE_DIR=/ccache
ARG LANG
RUN cmake -S . -B build/release -G Ninja -DCMAKE_BUILD_TYPE=RelWithDebInfo -DSEGUE_TESTS=OFF -DSEGUE_BENCH=OFF \
    && cmake --build build/release --target segue-router segue-node segue \
    && mkdir -p /out && cd build/release/bin && cp segue segue-node segue-router /out/ \
    && strip /out/*

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends \
      libprotobuf32 libzmq5 libsqlite3-0 libyaml-cpp0.7 libspdlog1.10 libfmt9 libxxhash0 libre2-9 libsodium23 \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 10001 --home-dir /var/lib/segue --create-home segue
COPY --from=build /out/ /usr/local/bin/
COPY deploy/cluster.yaml deploy/make-secrets.sh /etc/segue/
# A new volume takes the owner of the directory that it is mounted on.
RUN install -d -o segue -g segue -m 700 /etc/segue/secrets
USER segue
VOLUME /var/lib/segue
# Routers listen on 5680 and nodes on 7101.
EXPOSE 5680 7101
# Makes `auto` the default memory_limit.
ENV SEGUE_CONTAINER=1
CMD ["segue", "--help"]
