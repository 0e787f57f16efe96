// Package activity keeps the former path of the types that offered packages expose.
//
// Deprecated: The types are in gateway/agent/sharing.
package activity

import "github.com/shardy-network/orchestrator/gateway/agent/sharing"

// Pace is [sharing.Pace].
type Pace = sharing.Pace

// Status is [sharing.Status].
type Status = sharing.Status

// These are the values of a Pace.
const (
	Full    = sharing.Full
	Reduced = sharing.Reduced
	Paused  = sharing.Paused
	Offline = sharing.Offline
	Stopped = sharing.Stopped
)
