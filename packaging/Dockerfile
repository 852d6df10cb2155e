# The program, statically linked, a configuration and the certificates of public
# authorities; nothing else, no shell. The program carries the time zones that JWTs
# may name.
#
#   make image
#   docker run -p 4222:4222 -p 8222:8222 peregrine
#   docker run -v "$PWD/my.conf:/etc/peregrine/peregrine.conf:ro" -p 4222:4222 peregrine
#   docker run -v streams:/var/lib/peregrine -p 4222:4222 peregrine -c /etc/peregrine/peregrine.conf -js

# This stage is for `docker build` and Compose. `make image` skips it, and supplies /out itself.
FROM golang:1.27-alpine AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "-s -w" -o /out/peregrine ./cmd/peregrine
RUN mkdir /out/state && install -m 644 /etc/ssl/certs/ca-certificates.crt /out && install -m 644 packaging/image.conf /out/peregrine.conf

# tools/package/oci.go writes the same image without Docker.
FROM scratch
COPY --from=build /out/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/peregrine /peregrine
COPY --from=build /out/peregrine.conf /etc/peregrine/

# Streams. STATE_DIRECTORY has the server use the volume with any configuration that sets no
# store_dir. A name (-v streams:/var/lib/peregrine) finds it again after an update.
COPY --from=build --chown=10001:10001 /out/state /var/lib/peregrine
ENV STATE_DIRECTORY=/var/lib/peregrine
VOLUME /var/lib/peregrine

# Nobody in particular, by number: the image has no list of users.
USER 10001:10001

# Clients and monitoring.
EXPOSE 4222 8222

# The program asks itself: the image has nothing else that could. The address is
# that of "http: 8222"; a configuration with another needs another check.
HEALTHCHECK --interval=10s --timeout=6s --start-period=5s --retries=3 \
	CMD ["/peregrine", "healthcheck", "http://127.0.0.1:8222"]

ENTRYPOINT ["/peregrine"]
CMD ["-c", "/etc/peregrine/peregrine.conf"]
