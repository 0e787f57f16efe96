//go:build !s3

package blobs

import "gocloud.dev/blob"

// Without the S3 driver, no bucket has versions or conditional uploads. See s3.go.

func versionOf(*blob.Reader) string { return "" }

func requireVersion(func(any) bool, string) bool { return false }

func isWriteConflict(error) bool { return false }
