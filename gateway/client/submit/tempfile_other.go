//go:build !unix

package submit

import "os"

// Windows refuses to remove a file that a process has open, so no lock is needed.

func claimTemp(*os.File) (unlock func(), ok bool) { return func() {}, true }

func removeAbandoned(name string) { os.Remove(name) }
