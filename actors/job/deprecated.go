package job

// Room is the former name of [EntityType].
//
// Deprecated: Use [EntityType].
var Room = EntityType

// Dice is the former name of [Sampler].
//
// Deprecated: Use [Sampler].
type Dice = Sampler
