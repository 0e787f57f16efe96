# Build from the root of the repository: docker build -f docs/cluster/Dockerfile -t shardy .
FROM golang:1.27 AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
  CGO_ENABLED=0 go build -tags s3 -o /shardy ./cmd/shardy && \
  CGO_ENABLED=0 docs/cluster/notices.sh -tags s3 >/NOTICES.txt

FROM debian:12-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
COPY --from=build /shardy /usr/local/bin/
COPY --from=build /NOTICES.txt /usr/share/doc/shardy/
WORKDIR /srv
ENTRYPOINT ["shardy"]
