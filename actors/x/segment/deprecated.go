// Package segment keeps the former path of the types that offered packages expose.
//
// Deprecated: The types are in actors/segment.
package segment

import "github.com/shardy-network/orchestrator/actors/segment"

// Chain is [segment.Chain].
type Chain = segment.Chain
