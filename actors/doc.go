// Package actors defines the terms shared by the pure packages below it: entity types, decisions and effects.
//
// # Entities
//
// Every entity type has the same parts: a State, Decide (state and command to facts, or a refusal), Evolve (state and
// fact to the next state) and, if it has effects, React (facts to effects). These functions read nothing but their
// arguments. They use no clock, random source, goroutine, lock or socket; time and random numbers arrive in the
// command. An audit can therefore decide every recorded command again, as long as each change of a decision increments
// [Rules].
//
// For each command, the host loads the entity's state from its stream, calls Decide, appends the facts at the expected
// revision, and calls Evolve and React. Effects that can only lead to further appends, such as commands to other
// entities, start at once; on the embedded log that can be before the facts are synced. Observers, the reply and the
// effects that are visible outside the entities follow, in that order, when the facts are durable. The documentation of
// package host explains why this is safe.
//
// # Subjects
//
//   - Work: the entities pipeline, job and assignment (one replica of a job), and segment for long chunks.
//   - What a job runs: the compilers workload/wasm, workload/wgsl and workload/inference. The entities module and
//     runtimes record what has been admitted.
//   - Workers: the entities worker and pool, admission for benchmarks and tiers, and dispatch, which matches slots with
//     workers.
//   - Deciding results: verification, and the entity allowance.
//   - Administration: the entities policy, tenant, token and deletion. access and secrecy decide who may see what.
//   - Clusters: the entities cluster and shard.
//   - Payments and evidence: ledger, settle, checkpoint and signatures.
//
// Package catalog lists the entity types, and story tests them. Only host, which runs the entities, and crew, a
// goroutine pool, are not pure. A directory that has only deprecated.go forwards a released import path.
//
// Other programs should use gateway/client, gateway/agent, events and events/kurrent, with the messages below proto.
// The other packages in cmd/testdata/offered.txt keep their released names, but are not meant for new use.
package actors
