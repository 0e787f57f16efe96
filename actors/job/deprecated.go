//lint:file-ignore SA1019 The deprecated variable Room must keep its deprecated type.

package job

import "github.com/shardy-network/orchestrator/actors"

// Room is the former name of [EntityType].
//
// Deprecated: Use [EntityType].
var Room = actors.Room[State](EntityType)

// Dice is the former name of [Sampler].
//
// Deprecated: Use [Sampler].
type Dice = Sampler
