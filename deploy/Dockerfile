# Builds the same image as make dist. From the repository's root:
#   docker build -f deploy/Dockerfile --build-arg VERSION=v1.0.0 -t lockstep .
ARG TOOLS_IMAGE=postgres:18
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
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

# With --target backup: lockstep and the database tools. Set TOOLS_IMAGE to your server's image, such as mysql:8.4 or mariadb:10.11.
FROM $TOOLS_IMAGE AS backup
COPY --from=build /out/usr/bin/lockstep /usr/bin/lockstep
COPY --from=build /etc/ssl/certs/ca-certificates.crt /usr/share/lockstep/ca-certificates.crt
ENV SSL_CERT_FILE=/usr/share/lockstep/ca-certificates.crt HOME=/tmp
USER 65532:65532
ENTRYPOINT ["/usr/bin/lockstep"]
CMD ["backup", "--help"]

FROM scratch
COPY --from=build /out/ /
ENV PATH=/usr/bin ZONEINFO=/usr/share/zoneinfo.zip
USER 65532:65532
WORKDIR /data
ENTRYPOINT ["/usr/bin/lockstep"]
CMD ["--help"]
