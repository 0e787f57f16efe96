// Package declare keeps the former path of the types that offered packages expose.
//
// Deprecated: The types are in actors/internal/declare.
package declare

import "github.com/shardy-network/orchestrator/actors/internal/declare"

// Entity is [declare.Entity].
type Entity = declare.Entity
