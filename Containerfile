# The project's images from source, for builders of containers. docs/deploy/install.md has the commands, and says which platforms.
# `cargo xtask dist` and `cargo xtask images` make the same images without a builder.

# As in rust-toolchain.toml; a test compares the two.
ARG RUST=1.100.1

FROM docker.io/library/rust:${RUST}-alpine AS build
# For the C code in ring and mimalloc.
RUN apk add --no-cache gcc musl-dev
# Takes precedence over rust-toolchain.toml, which would have more of Rust installed.
ARG RUST
ENV RUSTUP_TOOLCHAIN=${RUST}
WORKDIR /source
COPY . .
# On Alpine, programs are static unless something else is asked for.
RUN cargo build --locked --profile dist --package althing --package althing-node --package althing-operator
# What each image has: the program, two users, and a folder for temporary files.
RUN set -eu; \
    for program in althing althing-node althing-operator; do \
      root="/images/$program"; \
      mkdir -p "$root/etc" "$root/tmp" "$root/usr/local/bin"; \
      chmod 1777 "$root/tmp"; \
      printf 'root:x:0:0:root:/:/none\nnonroot:x:65532:65532:nonroot:/:/none\n' > "$root/etc/passwd"; \
      printf 'root:x:0:\nnonroot:x:65532:\n' > "$root/etc/group"; \
      cp "target/dist/$program" "$root/$program"; \
    done; \
    ln -s /althing-node /images/althing-node/usr/local/bin/etcd; \
    ln -s /althing-node /images/althing-node/usr/local/bin/althing-etcd

# For exec probes and snapshot jobs, which expect them in etcd's image.
FROM docker.io/library/golang:1.26-alpine AS etcd-tools
WORKDIR /source
COPY e2e/cluster/etcd .
RUN CGO_ENABLED=0 go build -trimpath -ldflags='-s -w' -o /tools/ go.etcd.io/etcd/etcdctl/v3 go.etcd.io/etcd/etcdutl/v3

# The user is a number, so that Kubernetes can check `runAsNonRoot`.
FROM scratch AS althing
COPY --from=build /images/althing/ /
USER 65532:65532
ENTRYPOINT ["/althing"]

FROM scratch AS althing-node
COPY --from=build /images/althing-node/ /
USER 65532:65532
ENTRYPOINT ["/althing-node"]

# In place of etcd's own image: started by root, under a command that manifests name.
FROM scratch AS althing-etcd
COPY --from=build /images/althing-node/ /
COPY --from=etcd-tools /tools/ /usr/local/bin/
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
CMD ["/usr/local/bin/etcd"]

FROM scratch AS althing-operator
COPY --from=build /images/althing-operator/ /
USER 65532:65532
ENTRYPOINT ["/althing-operator"]
