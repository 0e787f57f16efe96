//go:build !unix

package reload

import (
	"io/fs"
	"os"
)

// copyOwner does nothing on these systems, where the new file inherits the permissions of its directory.
func copyOwner(*os.File, fs.FileInfo) error { return nil }
