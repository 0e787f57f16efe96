package blocksync

// Patience is the former name of [Timeouts].
//
// Deprecated: Use [Timeouts].
type Patience = Timeouts
