package dispute

// Shelf is the former name of [Store].
//
// Deprecated: Use [Store].
type Shelf = Store
