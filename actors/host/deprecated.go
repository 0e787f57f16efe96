package host

// Door is the former name of [Gateway].
//
// Deprecated: Use [Gateway].
type Door = Gateway

// ErrUnknownRoom is the former name of [ErrUnknownEntityType].
//
// Deprecated: Use [ErrUnknownEntityType].
var ErrUnknownRoom = ErrUnknownEntityType
