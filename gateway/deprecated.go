package gateway

// Door is the former name of [Gateway].
//
// Deprecated: Use [Gateway].
type Door = Gateway
