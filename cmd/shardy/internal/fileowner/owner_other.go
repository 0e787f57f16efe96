//go:build !unix

package fileowner

// HandOver has nothing to do where new files inherit their directory's access rules.
func HandOver(_, _ string) error { return nil }

// Repair has nothing to do either.
func Repair(string) error { return nil }
