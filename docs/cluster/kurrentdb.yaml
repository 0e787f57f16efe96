# The event log for compose.yaml, on an EventStoreDB cluster of three nodes.
# Create the secrets first: ./secrets.sh kurrentdb-1 kurrentdb-2 kurrentdb-3
#
# To use KurrentDB, set KURRENTDB_IMAGE, for example to kurrentplatform/kurrentdb:26.1.0.
# KurrentDB reads the EVENTSTORE_ settings too, and warns that the prefix is deprecated.
# EventStoreDB ignores settings that begin with KURRENTDB_.
x-server: &server
  image: ${KURRENTDB_IMAGE:-eventstore/eventstore:24.10.14}
  restart: always # A former leader with unreplicated writes exits twice when it rejoins.
  user: root # needed to read the secrets
  env_file: secrets/kurrentdb.env

# The nodes receive neither the key of the certificate authority nor the orchestrators' secrets.
x-mounts:
  - &roots ./secrets/roots:/secrets/roots:ro
  - &certificate ./secrets/log.crt:/secrets/log.crt:ro
  - &key ./secrets/log.key:/secrets/log.key:ro

x-settings: &settings
  EVENTSTORE_DB: /var/lib/eventstore # KurrentDB has another default.
  EVENTSTORE_CLUSTER_SIZE: 3
  EVENTSTORE_DISCOVER_VIA_DNS: "false"
  EVENTSTORE_NODE_IP: 0.0.0.0
  EVENTSTORE_REPLICATION_IP: 0.0.0.0
  EVENTSTORE_TRUSTED_ROOT_CERTIFICATES_PATH: /secrets/roots
  EVENTSTORE_CERTIFICATE_FILE: /secrets/log.crt
  EVENTSTORE_CERTIFICATE_PRIVATE_KEY_FILE: /secrets/log.key

services:
  kurrentdb-1:
    <<: *server
    environment:
      <<: *settings
      EVENTSTORE_NODE_HOST_ADVERTISE_AS: kurrentdb-1
      EVENTSTORE_REPLICATION_HOST_ADVERTISE_AS: kurrentdb-1
      EVENTSTORE_GOSSIP_SEED: kurrentdb-2:2113,kurrentdb-3:2113
    volumes: [*roots, *certificate, *key, "kurrentdb-1:/var/lib/eventstore"]
  kurrentdb-2:
    <<: *server
    environment:
      <<: *settings
      EVENTSTORE_NODE_HOST_ADVERTISE_AS: kurrentdb-2
      EVENTSTORE_REPLICATION_HOST_ADVERTISE_AS: kurrentdb-2
      EVENTSTORE_GOSSIP_SEED: kurrentdb-1:2113,kurrentdb-3:2113
    volumes: [*roots, *certificate, *key, "kurrentdb-2:/var/lib/eventstore"]
  kurrentdb-3:
    <<: *server
    environment:
      <<: *settings
      EVENTSTORE_NODE_HOST_ADVERTISE_AS: kurrentdb-3
      EVENTSTORE_REPLICATION_HOST_ADVERTISE_AS: kurrentdb-3
      EVENTSTORE_GOSSIP_SEED: kurrentdb-1:2113,kurrentdb-2:2113
    volumes: [*roots, *certificate, *key, "kurrentdb-3:/var/lib/eventstore"]

volumes: {kurrentdb-1: , kurrentdb-2: , kurrentdb-3: }
