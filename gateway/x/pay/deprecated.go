// Package pay keeps the former path of the types that offered packages expose.
//
// Deprecated: The types are in gateway/agent/pay.
package pay

import "github.com/shardy-network/orchestrator/gateway/agent/pay"

// Watcher is [pay.Watcher].
type Watcher = pay.Watcher
