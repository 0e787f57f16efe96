// Package sharing divides a worker's cores and sandboxes between operators. A call is a task, a benchmark or a
// compilation. It needs a sandbox from its start to its end, and is suspended while it has no core.
//
// Whatever the other operators do, these rules hold for a connected one (fairshare.go):
//
//   - A task that has started keeps its core for MaxTurn. Only benchmarks and compilations interrupt it, for 20 seconds
//     and then for 1% of the time for each operator. A task that can be saved gives up its core and its sandbox
//     after SavedTurn if another operator is due more time and its time limit allows, and at once for its own operator's benchmark.
//   - A free core goes to the operator that has used the least time for its share, so the shares hold over several
//     tasks. An operator without work saves nothing up.
//   - An operator is asked only for the tasks that can start soon; see Operator.Limit. If others arrive, the agent
//     hands them back without blame, after a quarter of their time limit or ten seconds at most.
//   - Every operator has a sandbox, and a call that has started never loses its own. With a memory budget, there can be
//     one more sandbox per core for suspended tasks.
//   - A large task starts only if all started tasks then fit into the memory budget (memory.go).
//
// The started tasks of an unreachable operator keep running, but its queued ones get only the cores that no other
// wants.
//
// A sandbox's process serves only one operator. It keeps modules, shared data and remains of inputs, so a sandbox that
// moves to another operator gets a new process.
//
// The package also has the terms in which an agent is told how fast it may compute, and reports what it does
// (activity.go).
//
// This package is not offered to other programs, and may change in any release.
package sharing
