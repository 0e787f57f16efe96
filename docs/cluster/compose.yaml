# A cluster of three orchestrators. Combine this file with log.yaml or kurrentdb.yaml, which
# provide the event log.
x-orchestrator: &orchestrator
  image: shardy
  build:
    context: ../..
    dockerfile: docs/cluster/Dockerfile
  restart: always
  stop_grace_period: 30s

services:
  anna:
    <<: *orchestrator
    command: [serve, --config, secrets/orchestrator.json, --node, anna, --listen, "0.0.0.0:7420", --cluster-listen, "0.0.0.0:7440", --cluster-announce, "anna:7440", --cluster-url, "http://${SHARDY_HOST:-localhost}:7421"]
    ports: ["7421:7420"]
    volumes: ["./secrets:/srv/secrets:ro", "blobs:/srv/blobs", "anna:/srv/data"]
  bert:
    <<: *orchestrator
    command: [serve, --config, secrets/orchestrator.json, --node, bert, --listen, "0.0.0.0:7420", --cluster-listen, "0.0.0.0:7440", --cluster-announce, "bert:7440", --cluster-url, "http://${SHARDY_HOST:-localhost}:7422"]
    ports: ["7422:7420"]
    volumes: ["./secrets:/srv/secrets:ro", "blobs:/srv/blobs", "bert:/srv/data"]
  carl:
    <<: *orchestrator
    command: [serve, --config, secrets/orchestrator.json, --node, carl, --listen, "0.0.0.0:7420", --cluster-listen, "0.0.0.0:7440", --cluster-announce, "carl:7440", --cluster-url, "http://${SHARDY_HOST:-localhost}:7423"]
    ports: ["7423:7420"]
    volumes: ["./secrets:/srv/secrets:ro", "blobs:/srv/blobs", "carl:/srv/data"]

volumes: {blobs: , anna: , bert: , carl: }
