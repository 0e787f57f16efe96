// Package admincmd implements the commands that inspect and administer a running orchestrator (status, policy, token,
// pool, tenant, usage, worker, cluster, mesh, event and assignment), and the setup, context and version commands.
package admincmd
