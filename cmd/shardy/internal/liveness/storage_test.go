package liveness

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/hosttest"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	logLatency = 500 * time.Microsecond // in each direction
	logTimeout = 10 * time.Second       // time after which a client abandons a stalled call
)

// logClient is the simulated connection of one process to the log.
type logClient struct {
	*memlog.Log
	path    *valve
	calls   *atomic.Int64   // counts appends, and reads of streams other than the membership list
	running context.Context // ends when the process is killed
}

// cross simulates the transit of one request or response over the connection to the log.
func (c *logClient) cross(ctx context.Context) error {
	time.Sleep(logLatency)
	if c.running.Err() != nil {
		return fmt.Errorf("%w: the process was killed", events.ErrUnavailable)
	}
	if c.path.condition() == hosttest.Up {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	defer context.AfterFunc(c.running, cancel)()
	if err := c.path.pass(ctx); err != nil {
		return fmt.Errorf("%w: %v", events.ErrUnavailable, err)
	}
	return nil
}

// AppendAll may fail before or after the events are written. A request that the caller abandoned
// during a stall is still written when the stall ends.
func (c *logClient) AppendAll(ctx context.Context, parts ...events.Batch) ([]events.Appended, error) {
	c.calls.Add(1)
	if err := c.cross(ctx); err != nil {
		if c.path.condition() == hosttest.Stalled {
			go func() {
				if c.path.pass(c.running) == nil {
					_, _ = c.Log.AppendAll(c.running, parts...)
				}
			}()
		}
		return nil, err
	}
	at, err := c.Log.AppendAll(ctx, parts...)
	if lost := c.cross(ctx); lost != nil {
		return nil, lost
	}
	return at, err
}

// AppendChains fails like AppendAll.
func (c *logClient) AppendChains(ctx context.Context, appends []events.Chained) ([]events.Outcome, error) {
	c.calls.Add(int64(len(appends)))
	if err := c.cross(ctx); err != nil {
		if c.path.condition() == hosttest.Stalled {
			go func() {
				if c.path.pass(c.running) == nil {
					_, _ = events.AppendChains(c.running, c.Log, appends)
				}
			}()
		}
		return nil, err
	}
	outcomes, err := events.AppendChains(ctx, c.Log, appends)
	if lost := c.cross(ctx); lost != nil {
		return nil, lost
	}
	return outcomes, err
}

func (c *logClient) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	at, err := c.AppendAll(ctx, events.Batch{Stream: stream, Want: want, Events: evs})
	if err != nil {
		return events.Appended{}, err
	}
	return at[0], nil
}

func (c *logClient) Head(ctx context.Context) (events.Position, error) {
	if err := c.cross(ctx); err != nil {
		return 0, err
	}
	return c.Log.Head(ctx)
}

func (c *logClient) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if !strings.HasPrefix(stream, actors.ClusterType) {
		c.calls.Add(1)
	}
	return across(ctx, c, c.Log.Read(ctx, stream, span))
}

func (c *logClient) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return across(ctx, c, c.Log.ReadAll(ctx, after, f))
}

func (c *logClient) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return across(ctx, c, c.Log.Tail(ctx, after, f))
}

// across delays a read by the latency, and holds up or ends it during a fault.
func across[T any](ctx context.Context, c *logClient, read iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		if err := c.cross(ctx); err != nil {
			yield(none, err)
			return
		}
		for v, err := range read {
			if err == nil && c.path.condition() != hosttest.Up {
				err = c.cross(ctx)
			}
			if !yield(v, err) || err != nil {
				return
			}
		}
	}
}

// blobStore holds all content of a simulation.
type blobStore struct {
	blobs sync.Map // maps [32]byte to []byte
}

func (s *blobStore) put(data []byte) *eventv1.BlobRef {
	sum := sha256.Sum256(data)
	s.blobs.Store(sum, bytes.Clone(data))
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}
}

func (s *blobStore) get(sum [32]byte) ([]byte, error) {
	data, ok := s.blobs.Load(sum)
	if !ok {
		return nil, events.ErrNotFound
	}
	return data.([]byte), nil
}

// blobClient reaches the store through the log's connection, because the product keeps small content in the log.
type blobClient struct {
	store *blobStore
	log   *logClient
}

func (c blobClient) Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	if err := c.log.cross(ctx); err != nil {
		return nil, err
	}
	return c.store.put(data), nil
}

func (c blobClient) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	if err := c.log.cross(ctx); err != nil {
		return nil, err
	}
	return c.store.get(sum)
}

// truncated copies a log up to a position, to simulate the loss of later events in a crash.
func truncated(log *memlog.Log, end events.Position) (*memlog.Log, error) {
	ctx, kept := context.Background(), memlog.New()
	for r, err := range log.ReadAll(ctx, 0, events.Filter{}) {
		if err != nil || r.Pos > end {
			return kept, err
		}
		if _, err := kept.Append(ctx, r.Stream, events.Any, r.Draft); err != nil {
			return nil, err
		}
	}
	return kept, nil
}
