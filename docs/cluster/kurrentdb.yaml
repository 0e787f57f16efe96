# The event log for compose.yaml, on a KurrentDB cluster of three servers.
# Create the secrets first: ./secrets.sh kurrentdb-1 kurrentdb-2 kurrentdb-3
x-server: &server
  image: ${KURRENTDB_IMAGE:-docker.kurrent.io/kurrent-latest/kurrentdb:latest}
  restart: always
  user: root # needed to read the secrets
  env_file: secrets/kurrentdb.env

x-settings: &settings
  KURRENTDB_CLUSTER_SIZE: 3
  KURRENTDB_DISCOVER_VIA_DNS: "false"
  KURRENTDB_NODE_IP: 0.0.0.0
  KURRENTDB_REPLICATION_IP: 0.0.0.0
  KURRENTDB_TRUSTED_ROOT_CERTIFICATES_PATH: /secrets
  KURRENTDB_CERTIFICATE_FILE: /secrets/log.crt
  KURRENTDB_CERTIFICATE_PRIVATE_KEY_FILE: /secrets/log.key

services:
  kurrentdb-1:
    <<: *server
    environment:
      <<: *settings
      KURRENTDB_NODE_HOST_ADVERTISE_AS: kurrentdb-1
      KURRENTDB_REPLICATION_HOST_ADVERTISE_AS: kurrentdb-1
      KURRENTDB_GOSSIP_SEED: kurrentdb-2:2113,kurrentdb-3:2113
    volumes: ["./secrets:/secrets:ro", "kurrentdb-1:/var/lib/kurrentdb"]
  kurrentdb-2:
    <<: *server
    environment:
      <<: *settings
      KURRENTDB_NODE_HOST_ADVERTISE_AS: kurrentdb-2
      KURRENTDB_REPLICATION_HOST_ADVERTISE_AS: kurrentdb-2
      KURRENTDB_GOSSIP_SEED: kurrentdb-1:2113,kurrentdb-3:2113
    volumes: ["./secrets:/secrets:ro", "kurrentdb-2:/var/lib/kurrentdb"]
  kurrentdb-3:
    <<: *server
    environment:
      <<: *settings
      KURRENTDB_NODE_HOST_ADVERTISE_AS: kurrentdb-3
      KURRENTDB_REPLICATION_HOST_ADVERTISE_AS: kurrentdb-3
      KURRENTDB_GOSSIP_SEED: kurrentdb-1:2113,kurrentdb-2:2113
    volumes: ["./secrets:/secrets:ro", "kurrentdb-3:/var/lib/kurrentdb"]

volumes: {kurrentdb-1: , kurrentdb-2: , kurrentdb-3: }
