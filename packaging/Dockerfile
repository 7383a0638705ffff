# A static binary in an otherwise empty image, run by nobody in particular. It is built from the
# sources:
#
#   docker build -f packaging/Dockerfile -t holdfast .
#   docker run -p 127.0.0.1:2379:2379 -v holdfast:/data holdfast
#
# That member admits everybody who reaches its port, so the port is published only on this machine.
#
# A release has the same image without its first stage: docker build -t holdfast dist/image
#
# With --target etcd, both give the image that stands in for etcd's: docs/operations/kubernetes.md.
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=
RUN VERSION="$VERSION" scripts/release.sh image /out

FROM scratch AS etcd
ARG TARGETARCH
COPY --from=build /out/root/ /
ENV PATH=/usr/local/bin:/usr/bin
ENV HOLDFAST_IMPORT_ETCD=true
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]

FROM scratch
ARG TARGETARCH
COPY --from=build /out/root/ /
COPY --from=build --chown=65532:65532 /out/member/ /
USER 65532:65532
# Memory, for the files that an encrypted member cannot encrypt. --shm-size sets its size.
ENV HOLDFAST_SCRATCH_DIR=/dev/shm
VOLUME /data
EXPOSE 2379 2380
ENTRYPOINT ["/usr/bin/holdfast"]
CMD ["serve", "--data-dir=/data/member", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://localhost:2379"]
