// Package workercmd is the command that runs a worker, both as "shardy worker" and as shardy-worker.
//
// It parses the flags, and wires together the packages below gateway/agent. An operator's address without a scheme
// means http, but "leave" then also looks for https.
package workercmd
