// Package segment forwards to actors/segment.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/segment instead.
package segment

import (
	"github.com/shardy-network/orchestrator/actors/segment"
)

// These are the types of package segment.
type (
	Chain = segment.Chain
)
