// Package projections runs projections, which derive read models from the event log. Each
// projection lives in a subpackage.
//
// A projection sees every event that passes its filter once and in order, starting after its stored
// position. Projections never slow down an append. They lag behind the log, and the runner reports
// by how much. Nothing here may make a decision, write to the log, or provide a clock that a
// decision could read.
//
// The exception is a [Standby], which may skip events by taking its state from another process.
//
// The runner passes batches of records to Apply, which stores its rows together with the new
// position. The rows then serve lists and pages, or lead to commands for work that was found
// unfinished.
//
// The runner keeps these projections up to date:
//
//   - openwork tracks unfinished work, for recovery after a restart.
//   - readmodel keeps rows in SQLite for lists, counts and the dashboard.
//   - transparency keeps the Merkle tree over the log, with checkpoints and proofs.
//   - tenants keeps the usage of tenants, for quotas and billing.
//   - leaderboard counts each worker's verified work, and serves the public pages.
//   - metrics exports Prometheus series.
//   - traces exports OpenTelemetry spans.
//
// These subpackages read on demand:
//
//   - audit replays decisions, narrates histories, builds bundles and evaluates other policies.
//   - holdings tells which work and which tenant holds which content. The runner can also advance it.
//   - history checks the invariants that every run must satisfy.
//   - dashboard serves the web dashboard. It belongs to a higher layer.
//
// Package pools is the index of worker pools. Package tasktable writes the table of a sweep, in
// the same way for the CLI and the dashboard.
//
// Other programs should use gateway/client, gateway/agent, events and events/kurrent, with the messages below proto.
// The other packages in cmd/testdata/offered.txt keep their released names, but are not meant for new use.
package projections
