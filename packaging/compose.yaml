# Three servers with JetStream. Streams with --replicas 3 go on when one of them stops.
#
#   docker compose -f packaging/compose.yaml up --build --wait
#   nats -s 127.0.0.1:4222,127.0.0.1:4223,127.0.0.1:4224 stream add ORDERS --subjects orders --replicas 3 --defaults
#
# The servers have no logins, so their ports are published only on this machine.

name: peregrine

x-server: &server
  build: {context: .., dockerfile: packaging/Dockerfile}
  restart: unless-stopped
  # Lame duck mode hands the leaders over first. It takes up to lame_duck_duration.
  stop_signal: SIGUSR2
  stop_grace_period: 40s

services:
  n1:
    <<: *server
    environment: {NAME: n1}
    ports: ["127.0.0.1:4222:4222", "127.0.0.1:8222:8222"]
    volumes: ["./compose.conf:/etc/peregrine/peregrine.conf:ro", "n1:/var/lib/peregrine"]
  n2:
    <<: *server
    environment: {NAME: n2}
    ports: ["127.0.0.1:4223:4222", "127.0.0.1:8223:8222"]
    volumes: ["./compose.conf:/etc/peregrine/peregrine.conf:ro", "n2:/var/lib/peregrine"]
  n3:
    <<: *server
    environment: {NAME: n3}
    ports: ["127.0.0.1:4224:4222", "127.0.0.1:8224:8222"]
    volumes: ["./compose.conf:/etc/peregrine/peregrine.conf:ro", "n3:/var/lib/peregrine"]

volumes:
  n1:
  n2:
  n3:
