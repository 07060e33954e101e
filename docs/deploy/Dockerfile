# Builds an image from source. Prefer those of `make release`, which are tested, and have etcdctl and etcdutl.
# From the project's folder: docker build -f docs/deploy/Dockerfile -t kiloraft:0.16.0 .
# Give each build a tag of its own. A store belongs on a volume at /data; see ../operating/deploying.md.
FROM golang:1.27.5 AS build
WORKDIR /src
COPY . .
RUN make build
# COPY keeps the mode of a folder only if it is below the one that is named.
RUN install -d -m 1777 /image/tmp && install -d -m 0700 /volume/data
RUN install -d /image/usr/local/bin && ln -s /kiloraft /image/usr/local/bin/etcd

FROM scratch AS files
# `import etcd` sorts in /tmp, and trusts the public authorities unless it is given one.
COPY --from=build /image/ /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# Docker gives a new volume the owner of the folder that it covers.
COPY --from=build --chown=1000:1000 /volume/ /
COPY --from=build /src/bin/kiloraft /kiloraft

# --target etcd takes the place of etcd's image, which runs as root and has no entry point; see ../etcd/replacing.md.
FROM files AS etcd
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]

FROM files
USER 1000:1000
EXPOSE 7400 7401
ENTRYPOINT ["/kiloraft"]
CMD ["--help"]
