package demo

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// compare checks every output against two references that do not depend on the workers: the
// unmodified module run in a fresh local sandbox, and the committed hash of the assembled result.
func (d *session) compare(ctx context.Context, workloads []*workload) error {
	for _, p := range workloads {
		d.console.printf("%s: computing the reference output locally", p.title)
		want, err := reference(ctx, p.program)
		if err != nil {
			return fmt.Errorf("compute the reference for the %s: %w", p.title, err)
		}
		outputs, err := splitOutput(p.output, p.program.OutputSizes())
		if err != nil {
			return err
		}
		for i := range want {
			if !bytes.Equal(outputs[i], want[i]) {
				d.sum.WrongResults++
			}
		}
		committed, err := examples.Reference(p.program.Module(), d.cfg.Quick || p.quick)
		if err != nil {
			return err
		}
		if examples.Digest(p.assembled) != committed {
			return fmt.Errorf("%w: the %s does not match the expected hash", ErrWrong, p.title)
		}
	}
	return nil
}

// reference runs the program's unmodified module on all chunks, with one sandbox process per CPU.
func reference(ctx context.Context, program examples.Program) ([][]byte, error) {
	module := examples.Module(program.Module())
	name := sha256.Sum256(module)
	chunks := program.Chunks()
	outputs := make([][]byte, len(chunks))
	group, ctx := errgroup.WithContext(ctx)
	parallelism := min(runtime.GOMAXPROCS(0), len(chunks))
	for first := range parallelism {
		group.Go(func() error {
			box, err := sandbox.New(sandbox.Config{})
			if err != nil {
				return err
			}
			defer box.Close()
			if err := box.Load(ctx, name, module); err != nil {
				return err
			}
			for i := first; i < len(chunks); i += parallelism {
				res, err := box.Run(ctx, sandbox.Task{Module: name, Input: chunks[i], Unmetered: true})
				if err != nil {
					return fmt.Errorf("chunk %d: %w", i, err)
				}
				if res.Status != sandbox.OK {
					return fmt.Errorf("chunk %d: %s: %s", i, res.Status, res.Detail)
				}
				outputs[i] = res.Output
			}
			return nil
		})
	}
	return outputs, group.Wait()
}

// countEvents reads the event log through the API and adds the outcomes of jobs and tasks to the
// summary.
func (d *session) countEvents(ctx context.Context) error {
	stream, err := d.client.events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{})
	if err != nil {
		return err
	}
	defer stream.Close()
	c := newEventCounts(d.workers)
	for stream.Receive() {
		for _, e := range stream.Msg().Events {
			if err := c.add(e); err != nil {
				return err
			}
		}
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	d.sum.Verified, d.sum.DeadLettered, d.sum.Mismatches = len(c.verified), c.deadLettered, c.mismatches
	d.sum.Reassigned, d.sum.AckTimeouts, d.sum.Referee = c.stripped, c.ackTimeouts, c.referee
	d.sum.HonestContradicted, d.sum.LiarsContradicted = c.contradicted[honest], c.contradicted[liar]
	return nil
}

// eventCounts counts the events that the summary reports. Among job events it counts only those of
// the demo's pipelines, and not those of ringers, the jobs with which the orchestrator tests its
// workers.
type eventCounts struct {
	own          map[string]chunkID           // by the streams of the pipelines' jobs
	kinds        map[string]kind              // by hexadecimal worker key
	replicas     map[string]map[uint32]string // worker key by job stream and slot
	verified     map[chunkID]bool             // a chunk has several verdicts if it is corrected or recomputed
	deadLettered int
	mismatches   int
	stripped     int
	ackTimeouts  int
	referee      int
	contradicted map[kind]int
}

type chunkID struct {
	pipeline string
	index    uint32
}

func newEventCounts(workers []*worker) *eventCounts {
	c := &eventCounts{
		own:          map[string]chunkID{},
		kinds:        map[string]kind{},
		replicas:     map[string]map[uint32]string{},
		verified:     map[chunkID]bool{},
		contradicted: map[kind]int{},
	}
	for _, w := range workers {
		c.kinds[w.key] = w.kind
	}
	return c
}

func decodeFact(e *operatorv1.Event) (events.Fact, error) {
	f, err := events.NewFact(e.Type)
	if err != nil {
		return nil, err
	}
	if err := proto.Unmarshal(e.Data, f); err != nil {
		return nil, fmt.Errorf("%s/%d: %w", e.Stream, e.Revision, err)
	}
	return f, nil
}

func (c *eventCounts) add(e *operatorv1.Event) error {
	f, err := decodeFact(e)
	if err != nil {
		return err
	}
	if f, ok := f.(*eventv1.JobSubmitted); ok && f.Spec.GetPipeline() != "" && f.Spec.GetKind() == eventv1.JobKind_JOB_KIND_STANDARD {
		c.own[e.Stream] = chunkID{pipeline: f.Spec.Pipeline, index: f.Spec.Chunk}
	}
	chunk, own := c.own[e.Stream]
	if strings.HasPrefix(e.Stream, "job-") && !own {
		return nil
	}
	switch f := f.(type) {
	case *eventv1.ReplicaReturned:
		if c.replicas[e.Stream] == nil {
			c.replicas[e.Stream] = map[uint32]string{}
		}
		c.replicas[e.Stream][f.Slot] = hex.EncodeToString(f.Worker)
	case *eventv1.TaskVerified:
		c.verified[chunk] = true
		c.blame(e.Stream, f.Contradicted)
		if f.Basis == eventv1.VerdictBasis_VERDICT_BASIS_REFEREE {
			c.referee++
		}
	case *eventv1.JobDeadLettered:
		c.deadLettered++
		c.blame(e.Stream, f.Contradicted)
	case *eventv1.ConsensusMismatch:
		c.mismatches++
	case *eventv1.AssignmentStripped:
		c.stripped++
	case *eventv1.AckTimedOut:
		c.ackTimeouts++
	}
	return nil
}

func (c *eventCounts) blame(stream string, slots []uint32) {
	for _, slot := range slots {
		k := c.kinds[c.replicas[stream][slot]]
		if k == dropper { // Workers that disconnect still compute correct results.
			k = honest
		}
		c.contradicted[k]++
	}
}

// names returns the sorted names of the workers of kind k.
func (d *session) names(k kind) []string {
	var names []string
	for _, w := range d.workers {
		if w.kind == k {
			names = append(names, w.name)
		}
	}
	slices.Sort(names)
	return names
}
