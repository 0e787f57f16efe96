// Package cluster tests an orchestrator that runs as several processes on one log. The members are
// killed, paused, partitioned from each other and from the log, and restarted one by one, while
// clients and workers keep running.
package cluster
