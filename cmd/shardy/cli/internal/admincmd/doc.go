// Package admincmd implements the commands that inspect and administer a running orchestrator (status, policy, worker,
// cluster, mesh, event and assignment), and the context and version commands.
package admincmd
