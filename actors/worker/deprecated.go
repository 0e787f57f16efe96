//lint:file-ignore SA1019 The deprecated variable Room must keep its deprecated type.

package worker

import "github.com/shardy-network/orchestrator/actors"

// Room is the former name of [EntityType].
//
// Deprecated: Use [EntityType].
var Room = actors.Room[State](EntityType)
