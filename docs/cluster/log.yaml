# The event log for compose.yaml, on a single Shardy log server.
# Create the secrets first: ./secrets.sh log
services:
  log:
    image: shardy
    restart: always
    command: [log, serve, --data-dir, data, --listen, "0.0.0.0:2113", --advertise, "log:2113", --users, secrets/log-users.json, --tls-cert, secrets/log.crt, --tls-key, secrets/log.key]
    volumes: ["./secrets:/srv/secrets:ro", "log:/srv/data"]

volumes: {log: }
