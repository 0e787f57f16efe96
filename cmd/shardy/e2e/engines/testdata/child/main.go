// Command child is a sandbox's child process and nothing else, so it is quick to build for another architecture.
package main

import "github.com/shardy-network/orchestrator/gateway/agent/sandbox"

func main() { sandbox.ServeChild() }
