# Builds the same image as make dist. From the repository's root:
#   docker build -f deploy/Dockerfile --build-arg VERSION=v1.0.0 -t lockstep .
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=dev
ARG TARGETARCH
RUN CGO_ENABLED=0 GOARCH=$TARGETARCH go build -trimpath -ldflags "-s -w -X main.version=$VERSION" -o /out/usr/bin/ \
      ./coordinator/cmd/lockstep ./participants/cmd/lockstep-participants \
 && install -D -m 644 /etc/ssl/certs/ca-certificates.crt /out/etc/ssl/certs/ca-certificates.crt \
 && install -D -m 644 "$(go env GOROOT)/lib/time/zoneinfo.zip" /out/usr/share/zoneinfo.zip \
 && install -d -m 1777 /out/tmp \
 && install -d -m 700 -o 65532 -g 65532 /out/data

FROM scratch
COPY --from=build /out/ /
ENV PATH=/usr/bin ZONEINFO=/usr/share/zoneinfo.zip
USER 65532:65532
WORKDIR /data
ENTRYPOINT ["/usr/bin/lockstep"]
CMD ["--help"]
