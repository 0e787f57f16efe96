//lint:file-ignore SA1019 The deprecated variable Room must keep its deprecated type.

package policy

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Room is the former name of [EntityType].
//
// Deprecated: Use [EntityType].
var Room = actors.Room[State](EntityType)

// NoWorkerPatience is the former name of [NoWorkerTimeout].
//
// Deprecated: Use [NoWorkerTimeout].
func NoWorkerPatience(p *eventv1.Policy) time.Duration { return NoWorkerTimeout(p) }
