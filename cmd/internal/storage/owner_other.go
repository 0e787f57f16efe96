//go:build !unix

package storage

// HandOver has nothing to do where new files inherit their directory's access rules.
func HandOver(_, _ string) error { return nil }

// RepairOwner has nothing to do either.
func RepairOwner(string) error { return nil }
