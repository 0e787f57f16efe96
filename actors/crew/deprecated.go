package crew

// Crew is the former name of [Pool].
//
// Deprecated: Use [Pool].
type Crew = Pool
