// Package workercmd is the command that runs a worker, both as "shardy worker" and as shardy-worker.
package workercmd
