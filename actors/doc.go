// Package actors defines the terms shared by the pure packages below it: entity types, decisions
// and effects.
//
// Every entity type, such as job, assignment, worker or pipeline, has the same parts: a State,
// Decide (state and command to facts, or a refusal), Evolve (state and fact to the next state) and,
// if it has effects, React (facts to effects). These functions read nothing but their arguments.
// They use no clock, random source, goroutine, lock or socket; time and random numbers arrive in
// the command. The packages that are not pure are host, which runs the entities, and crew, a
// goroutine pool.
//
// For each command, the host loads the entity's state from its stream, calls Decide, appends the
// facts at the expected revision, and calls Evolve and React. Effects that can only lead to further
// appends, such as commands to other entities, start at once; on the embedded log that can be
// before the facts are synced. Observers, the reply and the effects that are visible outside the
// entities follow, in that order, when the facts are durable. The documentation of package host
// explains why this is safe.
//
// The directory also has the compilers, which are pure too: admission/wasm and admission/link rewrite
// WebAssembly, admission/kernel compiles WGSL, and the packages below network compile ONNX models.
//
// Other programs should use only gateway/client, gateway/agent, events and events/kurrent, with the messages below
// proto. The released names of the other packages stay, but are not meant for new use. Packages below a directory
// named x are not offered at all: they are shared by the top-level directories, and may change in any release.
package actors
