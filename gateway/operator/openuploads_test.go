package operator

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events/blobs"
)

func TestOnlyIdleUploadsGiveWayAtTheLimits(t *testing.T) {
	for count, size := range map[int]uint64{maxOpenUploads: 1, 8: maxOpenUploadBytes / 8} {
		synctest.Test(t, func(t *testing.T) {
			open := newOpenUploads()
			var dropped []uint64
			enter := func(scope string, i int) (func(), error) {
				u := blobs.Upload{Scope: scope, Content: blobs.Ref{Sum: [32]byte{byte(i), byte(i >> 8)}, Size: size}}
				return open.enter(u, func(idle blobs.Upload) error {
					dropped = append(dropped, uint64(idle.Content.Sum[0]))
					return nil
				})
			}
			for i := range count {
				leave, err := enter("a", i)
				if err != nil {
					t.Fatal(err)
				}
				if i > 0 { // The first upload has a slow request.
					leave()
				}
				time.Sleep(time.Millisecond)
			}
			if _, err := enter("a", count); !errors.Is(err, errUploads) {
				t.Errorf("beyond the limit: got %v", err)
			}
			if _, err := enter("b", count); err != nil {
				t.Errorf("another scope: got %v", err)
			}
			time.Sleep(idleUpload)
			if _, err := enter("a", count); err != nil || !slices.Equal(dropped, []uint64{1}) {
				t.Errorf("after a minute: got %v, and dropped %v", err, dropped)
			}
		})
	}
}
