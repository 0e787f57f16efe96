// Package mesh connects the orchestrators of different operators. It provides the libp2p host,
// gossip, peer discovery and presence (heartbeats). Its subpackages order and transfer blocks over
// streams.
//
// The package guarantees that:
//
//   - a peer is identified by the ed25519 key that its orchestrator signs with;
//   - every gossip message is validated before delivery, and a provably invalid one lowers its
//     sender's score;
//   - a flooding peer uses only its own share of time and memory;
//   - Close stops every goroutine that the mesh started.
//
// Gossip is best effort. A message may be lost, delayed, duplicated or reordered, so a component
// that needs particular data must request it on a stream. Presence is self-reported. This package
// does not order messages. It must never be on a job's critical path, because a job must not wait
// for another operator.
//
// Of the subpackages, consensus orders transactions into blocks, chain stores and executes them,
// and blocksync fetches missing blocks. Package node combines these three with the host, and
// settlement turns verdicts from the event log into transactions. Package transport is independent
// of them: it carries actor messages between the processes of one operator, which share a secret.
// Both mesh and transport build their hosts with package endpoint. Package verify lets a client
// check a ledger without joining the mesh. The ledger's rules are in actors/ledger.
//
// An incoming gossip message passes through these steps:
//
//  1. The sending peer's rate limit is applied to the RPC (ratelimit.go).
//  2. The author's signature is verified.
//  3. The size and format are checked (decode.go).
//  4. Messages that were seen before are dropped.
//  5. The message waits in a queue that is fair between peers (fairqueue.go).
//  6. The topic's own check runs (check.go).
//  7. The topic's single reader passes the message to the callback in Ports.
//
// Other programs should use gateway/client, gateway/agent, events and events/kurrent, with the messages below proto.
// The other packages in cmd/testdata/offered.txt keep their released names, but are not meant for new use.
package mesh
