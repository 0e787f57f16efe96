package agent

// Card is the former name of [GPU].
//
// Deprecated: Use [GPU].
type Card = GPU
