//go:build !s3

package blobs

import (
	"net/url"

	"gocloud.dev/blob"
)

// Without the S3 driver, these functions of s3.go have nothing to do.

func versionOf(*blob.Reader) string { return "" }

func requireVersion(func(any) bool, string) bool { return false }

func isWriteConflict(error) bool { return false }

func isMissingBucket(error) bool { return false }

func isRefusedCondition(error) bool { return false }

func addDriverDefaults(*url.URL) {}
