//go:build s3

package blobs

import (
	"errors"

	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"gocloud.dev/blob"
	_ "gocloud.dev/blob/s3blob" // The S3 SDK is slow to compile, so it is included only with the s3 build tag.
)

// versionOf returns the ETag of the object that r reads, or "" if the bucket has none.
func versionOf(r *blob.Reader) string {
	var object s3.GetObjectOutput
	if !r.As(&object) || object.ETag == nil {
		return ""
	}
	return *object.ETag
}

// requireVersion makes an upload fail unless it replaces the given version of the object.
func requireVersion(as func(any) bool, version string) bool {
	var upload *transfermanager.UploadObjectInput
	if !as(&upload) {
		return false
	}
	upload.IfMatch = &version
	return true
}

// isWriteConflict reports whether S3 has refused a conditional upload because another one was in progress.
func isWriteConflict(err error) bool {
	var refusal interface{ ErrorCode() string }
	return errors.As(err, &refusal) && refusal.ErrorCode() == "ConditionalRequestConflict"
}
