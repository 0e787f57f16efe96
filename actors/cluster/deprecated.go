package cluster

import "github.com/shardy-network/orchestrator/actors"

// Room is the former name of [EntityType].
//
// Deprecated: Use [EntityType].
var Room = actors.Room[State](EntityType)
