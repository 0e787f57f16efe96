//go:build s3

package blobs

import (
	"errors"
	"net/url"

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
func isWriteConflict(err error) bool { return hasS3Code(err, "ConditionalRequestConflict") }

// isMissingBucket reports whether it is the bucket that was not found. The driver's code is the same as for an object.
func isMissingBucket(err error) bool { return hasS3Code(err, "NoSuchBucket") }

func hasS3Code(err error, code string) bool {
	var refusal interface{ ErrorCode() string }
	return errors.As(err, &refusal) && refusal.ErrorCode() == code
}

// withDriverDefaults completes the URL of a bucket. By default the SDK would print a warning for every response without
// a checksum, although the store compares all content with its hash.
func withDriverDefaults(at string) string {
	const validation = "response_checksum_validation"
	u, err := url.Parse(at)
	if err != nil || u.Scheme != "s3" || u.Query().Has(validation) {
		return at
	}
	u.RawQuery = validation + "=when_required&" + u.RawQuery
	return u.String()
}
