//go:build !unix

package main

import "io/fs"

// allocated returns a file's size, because this system does not report its blocks.
func allocated(info fs.FileInfo) int64 { return info.Size() }
