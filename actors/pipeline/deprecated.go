package pipeline

// Room is the former name of [EntityType].
//
// Deprecated: Use [EntityType].
var Room = EntityType
