// Package sample keeps the former path of the types that offered packages expose.
//
// Deprecated: The types are in actors/verification/sample.
package sample

import "github.com/shardy-network/orchestrator/actors/verification/sample"

// View is [sample.View].
type View = sample.View
