//go:build s3

package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/blobs/s3test"
)

func TestS3(t *testing.T) {
	server := s3test.Start(t)
	bucket, prefixes := server.Bucket(t), 0
	fresh := func() string {
		prefixes++
		return fmt.Sprintf("%s&prefix=%d/", bucket, prefixes)
	}
	t.Run("incremental", func(t *testing.T) { testIncremental(t, fresh()) })
	t.Run("conditional writes", func(t *testing.T) { testCreate(t, fresh()) })
	t.Run("concurrent runs and a deletion", func(t *testing.T) { testConcurrentRuns(t, fresh) })
	t.Run("missing bucket", func(t *testing.T) {
		_, err := List(t.Context(), strings.Replace(bucket, "s3://", "s3://missing-", 1))
		wantError(t, err, blobs.ErrUnavailable, "NoSuchBucket")
	})
	t.Run("restore into a bucket", func(t *testing.T) {
		w, from := newWorld(t), fresh()
		w.limits = limits{}
		w.job(w.put(w.bytes(20 << 20))) // It needs an upload in several parts.
		w.backup(from)
		cfg := target(t, from)
		cfg.Copy.Bucket = bucket
		_, err := Restore(t.Context(), cfg)
		wantError(t, err, ErrRefused, "is not empty")
		cfg.Copy.Bucket = fresh()
		w.restore(cfg)
	})
}
