package blobs

import (
	"context"
	"crypto/sha256"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/gcerrors"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// A pausingBucket is one process's view of a bucket. It calls pause before it sends the removal of a blob.
type pausingBucket struct {
	driver.Bucket // nil; sweeps and erasures need only the methods below
	shared        *blob.Bucket
	pause         func()
}

func (b pausingBucket) Delete(ctx context.Context, key string, _ *driver.DeleteOptions) error {
	if len(key) == keyLen || strings.HasSuffix(key, ".spare") {
		b.pause()
	}
	return b.shared.Delete(ctx, key)
}

func (b pausingBucket) Attributes(ctx context.Context, key string) (*driver.Attributes, error) {
	a, err := b.shared.Attributes(ctx, key)
	if err != nil {
		return nil, err
	}
	return &driver.Attributes{ModTime: a.ModTime, Size: a.Size}, nil
}

func (b pausingBucket) ListPaged(ctx context.Context, o *driver.ListOptions) (*driver.ListPage, error) {
	listed, _, err := b.shared.ListPage(ctx, blob.FirstPageToken, listPageSize, &blob.ListOptions{Prefix: o.Prefix})
	page := new(driver.ListPage)
	for _, obj := range listed {
		page.Objects = append(page.Objects, &driver.ListObject{Key: obj.Key, ModTime: obj.ModTime, Size: obj.Size})
	}
	return page, err
}

func (b pausingBucket) NewTypedWriter(ctx context.Context, key, _ string, _ *driver.WriterOptions) (driver.Writer, error) {
	return b.shared.NewWriter(ctx, key, nil)
}

func (pausingBucket) ErrorCode(err error) gcerrors.ErrorCode { return gcerrors.Code(err) }
func (pausingBucket) Close() error                           { return nil }

// pausedRemover opens another process's store on the bucket of s, which is at the given address.
func pausedRemover(t *testing.T, s *Store, at string, pause func()) *Store {
	remover := openDir(t, at)
	must(t, remover.backend.bucket.Close())
	remover.backend.bucket = blob.NewBucket(pausingBucket{shared: s.backend.bucket, pause: sync.OnceFunc(pause)})
	return remover
}

func wantNoObjects(t *testing.T, s *Store) {
	t.Helper()
	left, err := s.backend.list(t.Context(), "")
	must(t, err)
	for _, obj := range left {
		t.Errorf("%s remains", obj.Key)
	}
}

func TestBlobThatIsPutDuringItsSweepSurvives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s, data := t.Context(), openDir(t, "mem://"), content(1, 100)
		put := func() {
			_, err := s.Put(ctx, data)
			must(t, err)
		}
		put()
		for range 2 { // The second sweep removes the spare copy.
			time.Sleep(2 * time.Hour)
			_, err := pausedRemover(t, s, "mem://", put).Sweep(ctx, keepNone, time.Hour)
			must(t, err)
			_, err = s.Get(ctx, sha256.Sum256(data), 100)
			must(t, err)
		}
		time.Sleep(2 * time.Hour)
		_, err := s.Sweep(ctx, keepNone, time.Hour)
		must(t, err)
		wantNoObjects(t, s)
	})
}

// newFence returns a context with a fence, and a function that passes it.
func newFence(t *testing.T) (fenced context.Context, pass func()) {
	log := memlog.New()
	t.Cleanup(func() { log.Close() })
	add := func(id byte) {
		if _, err := log.Append(t.Context(), "s", events.Any, events.Draft{ID: events.ID{id}, Type: "T"}); err != nil {
			t.Error(err)
		}
	}
	add(1)
	return logread.WithFence(t.Context(), logread.Fence{Log: log, Stream: "s"}), func() { add(2) }
}

func TestReplacedEraserRemovesNothingThatIsPutLater(t *testing.T) {
	for _, at := range []string{"mem://", t.TempDir()} {
		ctx, s, data := t.Context(), openDir(t, at), content(1, 100)
		ref, err := s.Put(ctx, data)
		must(t, err)
		fenced, pass := newFence(t)
		replaced := pausedRemover(t, s, at, func() {
			pass()
			eraseErr := s.Delete(ctx, ref.Sum)
			if _, err := s.Put(ctx, data); err != nil || eraseErr != nil {
				t.Error(err, eraseErr)
			}
		})
		for range 2 { // It resumes in the middle of a call, and before one.
			if err := replaced.Delete(fenced, ref.Sum); !errors.Is(err, logread.ErrFencePassed) {
				t.Errorf("%s: the replaced process gets %v", at, err)
			}
			_, err = s.Get(ctx, ref.Sum, 100)
			must(t, err)
			_, err = s.Renew(ctx, ref.Sum)
			must(t, err)
		}
		must(t, s.Delete(ctx, ref.Sum))
		wantNoObjects(t, s)
	}
}

func TestReplacedEraserLeavesNewPacks(t *testing.T) {
	log := memlog.New()
	defer log.Close()
	s, err := Open(t.Context(), t.TempDir(), Options{Log: struct{ events.Log }{log}})
	must(t, err)
	defer s.Close()
	fenced, pass := newFence(t)
	pass()
	kept := events.NewBlob(content(1, 100))
	must(t, s.PutAll(t.Context(), []events.Blob{kept, events.NewBlob(content(2, 100))}))
	if err := s.Delete(fenced, kept.Sum()); !errors.Is(err, logread.ErrFencePassed) {
		t.Errorf("the replaced process gets %v", err)
	}
	_, err = s.Get(t.Context(), kept.Sum(), 100)
	must(t, err)
}

// A quotaBucket refuses even an empty object while the bucket has as many objects as its quota allows.
type quotaBucket struct {
	pausingBucket
	quota int
}

func (b quotaBucket) NewTypedWriter(ctx context.Context, key, kind string, o *driver.WriterOptions) (driver.Writer, error) {
	all, err := b.ListPaged(ctx, new(driver.ListOptions))
	if err != nil || len(all.Objects) >= b.quota {
		return nil, errors.New("api error QuotaExceeded")
	}
	return b.pausingBucket.NewTypedWriter(ctx, key, kind, o)
}

// removerWithQuota is like pausedRemover, for a bucket that is above its quota by the given number of objects.
func removerWithQuota(t *testing.T, s *Store, excess int, pause func()) *Store {
	all, err := s.backend.list(t.Context(), "")
	must(t, err)
	remover := openDir(t, "mem://")
	must(t, remover.backend.bucket.Close())
	view := pausingBucket{shared: s.backend.bucket, pause: sync.OnceFunc(pause)}
	remover.backend.bucket = blob.NewBucket(quotaBucket{pausingBucket: view, quota: len(all) - excess})
	return remover
}

// openWithRemoteLog opens a store whose log other processes can reach.
func openWithRemoteLog(t *testing.T) *Store {
	log := memlog.New()
	t.Cleanup(func() { log.Close() })
	s, err := Open(t.Context(), "mem://", Options{Log: struct{ events.Log }{log}})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func TestBlobThatIsPutDuringItsRemovalFromAFullStoreSurvives(t *testing.T) {
	ctx, s, data := t.Context(), openWithRemoteLog(t), content(1, events.MaxStagedBytes+1)
	ref, err := s.Put(ctx, data)
	must(t, err)
	fenced, pass := newFence(t)
	paused := false
	replaced := removerWithQuota(t, s, 0, func() {
		paused = true
		pass()
		eraseErr := s.Delete(ctx, ref.Sum)
		if _, err := s.Put(ctx, data); err != nil || eraseErr != nil {
			t.Error(err, eraseErr)
		}
	})
	if err := replaced.Delete(fenced, ref.Sum); !paused {
		t.Fatalf("the removal has not begun: %v", err)
	}
	_, err = s.Get(ctx, ref.Sum, int64(len(data)))
	must(t, err)
}

func TestDeletionFreesAStoreThatBecomesFullRepeatedly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), openWithRemoteLog(t)
		for range 2 {
			ref, err := s.Put(ctx, content(1, events.MaxStagedBytes+1))
			must(t, err)
			fenced, _ := newFence(t)
			must(t, removerWithQuota(t, s, 0, func() {}).Delete(fenced, ref.Sum))
			wantNoObjects(t, s)
			time.Sleep(time.Hour)
		}
	})
}

func TestRemovalWithoutSpaceForItsMarkIsRefused(t *testing.T) {
	ctx, s := t.Context(), openWithRemoteLog(t)
	ref, err := s.Put(ctx, content(1, events.MaxStagedBytes+1))
	must(t, err)
	fenced, _ := newFence(t)
	err = removerWithQuota(t, s, 1, func() {}).Delete(fenced, ref.Sum)
	for _, want := range []string{"QuotaExceeded", "raise its quota"} {
		if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), want) {
			t.Errorf("the erasure returns %v, want an error with %q", err, want)
		}
	}
	_, err = s.Get(ctx, ref.Sum, int64(ref.Size))
	must(t, err)
}
