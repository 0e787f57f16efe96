//go:build s3

package blobs

import (
	"errors"
	"net/url"
	"os"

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

// isRefusedCondition reports whether the condition of an upload was false, or was not understood.
func isRefusedCondition(err error) bool {
	var response interface{ HTTPStatusCode() int }
	if !errors.As(err, &response) {
		return false
	}
	const preconditionFailed, notImplemented = 412, 501
	status := response.HTTPStatusCode()
	return status == preconditionFailed || status == notImplemented || hasS3Code(err, "InvalidArgument")
}

// addDriverDefaults switches the SDK's optional checksums off, since the store compares all content with its hash. The
// SDK would print a warning for every response without one. Over HTTPS it would also send each upload with a trailer,
// which many servers other than Amazon's refuse.
func addDriverDefaults(u *url.URL) {
	if u.Scheme != "s3" {
		return
	}
	query := u.Query()
	settings := []string{"response_checksum_validation"}
	otherServer := query.Has("endpoint") || os.Getenv("AWS_ENDPOINT_URL") != "" || os.Getenv("AWS_ENDPOINT_URL_S3") != ""
	if otherServer && os.Getenv("AWS_REQUEST_CHECKSUM_CALCULATION") == "" {
		settings = append(settings, "request_checksum_calculation")
	}
	for _, name := range settings {
		if !query.Has(name) {
			u.RawQuery = name + "=when_required&" + u.RawQuery
		}
	}
}
