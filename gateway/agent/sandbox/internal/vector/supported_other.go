//go:build !amd64

package vector

// Supported returns no sets, because only amd64 has vectors that are wider than WebAssembly's.
func Supported() []*Set { return nil }
