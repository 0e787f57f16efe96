package blobs

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"gocloud.dev/blob"
)

// openObjectStore opens the bucket at a URL that localPath has accepted.
func openObjectStore(ctx context.Context, at string) (*blob.Bucket, error) {
	u, err := url.Parse(at)
	if err != nil {
		return nil, err
	}
	hasDriver := blob.DefaultURLMux().ValidBucketScheme(u.Scheme)
	switch {
	case u.Scheme == "s3" && strings.Trim(u.Path, "/") != "":
		return nil, pathInBucketURL(u.Path)
	case u.Scheme == "s3" && !hasDriver:
		return nil, fmt.Errorf("%w: this binary has no driver for s3://; use a directory, or build with "+
			"`go build -tags s3` for S3", ErrConfig)
	case !hasDriver:
		return nil, fmt.Errorf("%w: there is no driver for %s://; use a directory or an S3 bucket", ErrConfig, u.Scheme)
	}
	addDriverDefaults(u)
	bucket, err := blob.OpenBucket(ctx, u.String())
	if err != nil {
		return nil, fmt.Errorf("blob store: %w", err)
	}
	return bucket, nil
}

// pathInBucketURL refuses a path, which the driver would ignore. Earlier releases accepted such a URL, so treating the
// path as a prefix would hide the objects that they have written.
func pathInBucketURL(path string) error {
	if strings.Contains(path, "@") { // It may be the rest of a password with a slash.
		path = "/PATH"
	}
	return fmt.Errorf("%w: an s3:// URL cannot have the path %q. If this URL is already in use, only remove the "+
		"path: it was ignored, and the data is at the bucket's root or below the URL's prefix=. "+
		"For a new location, write s3://BUCKET?prefix=%s/", ErrConfig, path, strings.Trim(path, "/"))
}
