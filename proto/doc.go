// Package proto holds the protobuf schemas of the event log, the network protocols and the audit
// evidence, and the Go code generated from them. It is the lowest layer of the project.
//
// The schemas are:
//
//   - shardy/event/v1: facts, commands and the envelope, which the event log stores permanently.
//   - shardy/worker/v1: the protocol between workers and the gateway.
//   - shardy/operator/v1: the API.
//   - shardy/audit/v1: job histories and evidence bundles.
//   - shardy/esdb/v1: EventStoreDB's gRPC protocol, under this project's own message names.
//   - shardy/ledger/v1: the ledger that orchestrators share.
//   - shardy/cluster/v1: messages between the members of a cluster. Members run the same release,
//     so this is not a public interface.
//
// In all schemas, a field whose name ends in _us is in microseconds, and one that ends in _ms is in
// milliseconds. A point in time is counted from the Unix epoch.
//
// Fields may only be added, field numbers are never reused, and a change of meaning requires a new
// message. The only Go code here that is not generated is the test that checks that the generated
// code is up to date.
//
// To regenerate the code, run `buf generate` in this directory. The plugins are pinned in
// tools.mod.
package proto
