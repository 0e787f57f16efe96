package audit

import (
	"context"
	"hash/maphash"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

const (
	batchSize     = 256 // records sent to a consumer at once
	queuedBatches = 8   // batches queued per consumer
)

// A recordConsumer receives the records of its share of the streams, in log order. It is used by a
// single goroutine.
type recordConsumer interface {
	process(ctx context.Context, r *events.Record) error
	finish(ctx context.Context) error
}

// processInParallel reads the log once and partitions its records among the consumers. A job and
// its assignments go to the same consumer. If a record's position does not exceed the previous one,
// a divergence is added to order.
func processInParallel[P recordConsumer](ctx context.Context, log Log, f events.Filter, consumers []P, order *findings) error {
	group, ctx := errgroup.WithContext(ctx)
	queues := make([]chan []events.Record, len(consumers))
	free := make(chan []events.Record, len(consumers)*queuedBatches)
	for i, p := range consumers {
		queues[i] = make(chan []events.Record, queuedBatches)
		group.Go(func() error { return runConsumer(ctx, p, queues[i], free) })
	}
	group.Go(func() error {
		defer func() {
			for _, h := range queues {
				close(h)
			}
		}()
		return partitioner{queues, free}.run(ctx, log, f, order)
	})
	return group.Wait()
}

func runConsumer(ctx context.Context, p recordConsumer, batches <-chan []events.Record, free chan<- []events.Record) error {
	for batch := range batches {
		for i := range batch {
			if err := p.process(ctx, &batch[i]); err != nil {
				return err
			}
		}
		clear(batch)
		select {
		case free <- batch[:0]:
		default:
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return p.finish(ctx)
}

// partitioner reads the log and sends its records in batches to one queue per consumer. It reuses
// the emptied batches that the consumers return on free.
type partitioner struct {
	queues []chan []events.Record
	free   chan []events.Record
}

func (d partitioner) run(ctx context.Context, log Log, f events.Filter, order *findings) error {
	seed := maphash.MakeSeed()
	open := make([][]events.Record, len(d.queues))
	send := func(i int) error {
		select {
		case d.queues[i] <- open[i]:
			open[i] = nil
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	var last events.Position
	for r, err := range log.ReadAll(ctx, 0, f) {
		if err != nil {
			return err
		}
		if r.Pos <= last && r.Type != typeEnded {
			order.add(&r, Order, "position %d follows %d", r.Pos, last)
		}
		last = r.Pos
		i := int(maphash.String(seed, partitionKey(r.Stream)) % uint64(len(d.queues)))
		if open[i] == nil {
			open[i] = d.newBatch()
		}
		if open[i] = append(open[i], r); len(open[i]) == batchSize {
			if err := send(i); err != nil {
				return err
			}
		}
	}
	for i := range open {
		if len(open[i]) > 0 {
			if err := send(i); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d partitioner) newBatch() []events.Record {
	select {
	case h := <-d.free:
		return h
	default:
		return make([]events.Record, 0, batchSize)
	}
}

const (
	jobPrefix        = actors.JobType + "-"
	assignmentPrefix = actors.AssignmentType + "-"
	pipelinePrefix   = actors.PipelineType + "-"
	workerPrefix     = actors.WorkerType + "-"
)

// partitionKey returns the job ID for the streams of a job and its assignments, and the stream name
// for any other stream.
func partitionKey(stream string) string {
	if id, ok := strings.CutPrefix(stream, jobPrefix); ok {
		return id
	}
	if id, ok := strings.CutPrefix(stream, assignmentPrefix); ok {
		if i := strings.LastIndexByte(id, '-'); i >= 0 {
			return id[:i]
		}
	}
	return stream
}
