package referee

import (
	"context"
	"io"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/blobs"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// echo is like endless, but has 600 pages, and returns its input.
var echo = strings.NewReplacer(
	"\x05\x04\x01\x01\x01\x01", "\x05\x06\x01\x01\xd8\x04\xd8\x04",
	"\x0a\x10\x02", "\x0a\x13\x02",
	"\x09\x00\x03\x40\x0c\x00\x0b\x42\x00\x0b", "\x0c\x00\x20\x00\xad\x42\x20\x86\x20\x01\xad\x84\x0b",
).Replace(endless)

// diskStore is a real store that can stream.
type diskStore struct {
	*blobs.Store
	temp *stored.TempDir
}

func (s diskStore) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	return s.Store.Get(ctx, sum, blobs.DefaultMaxBytes)
}

func (s diskStore) Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	ref, err := s.Store.Put(ctx, data)
	return &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}, err
}

func (s diskStore) PutStream(ctx context.Context, ref *eventv1.BlobRef, open func() (io.ReadCloser, error)) error {
	return s.Store.PutStream(ctx, blobs.Ref{Sum: [32]byte(ref.Sha256), Size: ref.Size}, open)
}

func (s diskStore) TempDir() *stored.TempDir { return s.temp }

const largeBytes = 32 << 20

// newEcho returns a referee whose disk has the given spare space, and a job with a large input and output.
func newEcho(t *testing.T, spare int64) (*Referee, diskStore, *eventv1.JobSpec) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	module, err := wasm.Rewrite([]byte(echo), wasm.Options{})
	must(err)
	store := diskStore{temp: stored.OpenTempDir(t.TempDir(), func() int64 { return spare })}
	store.Store, err = blobs.Open(t.Context(), t.TempDir(), blobs.Options{})
	must(err)
	t.Cleanup(func() { must(store.Close()) })
	name, err := store.Put(t.Context(), module)
	must(err)
	data := make([]byte, largeBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	input, err := store.Put(t.Context(), data)
	must(err)
	r := New(Config{Sandbox: newSandbox(t), Blobs: store, CPUPerMinute: constant(time.Minute), Policy: policy.Default})
	r.shortRun = time.Minute
	return r, store, &eventv1.JobSpec{Module: name.Sha256, Input: input, FuelLimit: 1000, Output: &eventv1.OutputSpec{MaxBytes: largeBytes}}
}

func TestLargeContentIsNeverInMemory(t *testing.T) {
	r, store, spec := newEcho(t, 1<<40)
	ctx := t.Context()
	segment := sample.Request{Spec: spec, Early: true, Input: stored.Blob(ctx, store, spec.Input)}
	outputOf := func(a sample.Answer) *eventv1.BlobRef {
		defer a.Output.Release()
		if err := stored.Put(ctx, store, a.Output); err != nil { // It compares the content with its hash.
			t.Error(err)
		}
		return a.Output.Ref()
	}
	for name, run := range map[string]func() *eventv1.BlobRef{
		"a dispute": func() *eventv1.BlobRef { return r.RunShort(ctx, spec, false).GetOutput() },
		"a sample":  func() *eventv1.BlobRef { return r.RunSample(ctx, ctx, sample.Request{Spec: spec}).Ruling.GetOutput() },
		"a segment": func() *eventv1.BlobRef { return outputOf(r.RunSample(ctx, ctx, segment)) },
		"a segment on a trusted worker": func() *eventv1.BlobRef {
			return outputOf(stored.Answer(ctx, store, segment, func() *eventv1.RecordReferee {
				return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Output: spec.Input}
			}))
		},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if output := run(); !proto.Equal(output, spec.Input) {
			t.Errorf("%s has the output %v", name, output)
		}
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > largeBytes/2 || store.temp.Used() > 0 {
			t.Errorf("%s has allocated %d bytes, and left %d in files", name, allocated, store.temp.Used())
		}
	}
}

func TestFullDiskGivesNoResult(t *testing.T) {
	r, store, spec := newEcho(t, largeBytes)
	got := r.Run(t.Context(), spec, false)
	failed := got.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED
	if !failed || !strings.Contains(got.Detail, "temporary file") || store.temp.Used() > 0 {
		t.Errorf("got %v", got)
	}
	if got := r.RunShort(t.Context(), spec, false); got != nil {
		t.Errorf("a dispute is not tried again: %v", got)
	}
}
