//go:build !linux

package download

func limitUnsent(uintptr) {}
