package operator

// Visitors is the former name of [AnonymousLimits].
//
// Deprecated: Use [AnonymousLimits].
type Visitors = AnonymousLimits
