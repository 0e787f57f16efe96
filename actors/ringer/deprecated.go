// Package ringer forwards to actors/verification/ringer.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/verification/ringer instead.
package ringer

import (
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/ringer"
)

// These are the types of package ringer.
type (
	Key    = ringer.Key
	Open   = ringer.Open
	Ringer = ringer.Ringer
)

// These are the constants of package ringer.
const (
	Life    = ringer.Life
	MaxOpen = ringer.MaxOpen
)

// Fits calls [ringer.Fits].
func Fits(s *job.State) bool {
	return ringer.Fits(s)
}

// NewKey calls [ringer.NewKey].
func NewKey(secret []byte) *Key {
	return ringer.NewKey(secret)
}
