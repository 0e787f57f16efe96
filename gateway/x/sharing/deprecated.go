// Package sharing keeps the former path of the types that offered packages expose.
//
// Deprecated: The types are in gateway/agent/sharing.
package sharing

import "github.com/shardy-network/orchestrator/gateway/agent/sharing"

// Member is [sharing.Member].
type Member = sharing.Member
