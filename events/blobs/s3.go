//go:build s3

package blobs

import _ "gocloud.dev/blob/s3blob" // The S3 SDK is slow to compile, so it is included only with the s3 build tag.
