package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Collusion reports on the pipeline in which workers agreed on wrong results.
type Collusion struct {
	Caught     int    `json:"caught"`     // workers
	Recomputed int    `json:"recomputed"` // chunks that were given to other workers
	Replaced   int    `json:"replaced"`   // accepted results that were wrong
	Statement  string `json:"statement"`
}

// catchTimeout is how long the referee may take to catch the colluders. It allows for a busy machine.
const catchTimeout = 2 * time.Minute

// startCollusion submits a workload while the colluders are the only workers, so that they hold both
// replicas of every job. It returns that workload once they are caught, or none if there are no colluders.
//
// The input stays open until the other workers have joined. On a busy machine, so short a pipeline
// could otherwise complete before the referee's first check, and state that it rests on votes alone.
func (d *session) startCollusion(ctx context.Context) ([]*workload, error) {
	if d.cfg.Colluders == 0 {
		return nil, nil
	}
	for i := range d.cfg.Colluders {
		if err := d.startWorker(&worker{name: fmt.Sprintf("%s-%d", colluder, i+1), kind: colluder}); err != nil {
			return nil, err
		}
	}
	d.console.printf("started %d colluders, which sign the same wrong results and are the only workers so far", d.cfg.Colluders)
	if err := d.awaitWorkers(ctx); err != nil {
		return nil, err
	}
	p := &workload{title: "prime count", program: examples.NewPrimes(true), quick: true, openInput: true}
	if err := d.submit(ctx, p); err != nil {
		return nil, fmt.Errorf("submit the %s: %w", p.title, err)
	}
	return []*workload{p}, d.awaitCatch(ctx, p)
}

// awaitCatch waits until the demo's only pipeline so far has ceased to trust a worker.
func (d *session) awaitCatch(ctx context.Context, p *workload) error {
	ctx, cancel := context.WithTimeout(ctx, catchTimeout)
	defer cancel()
	stream, err := d.client.events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{Follow: true, Types: []string{"WorkersDistrusted"}})
	if err != nil {
		return err
	}
	defer stream.Close()
	for stream.Receive() {
		if len(stream.Msg().Events) > 0 {
			d.console.printf("%s: the votes agreed, but the referee's sample caught the colluders; their chunks wait for other workers", p.title)
			return nil
		}
	}
	return errors.Join(errors.New("the colluders were not caught"), stream.Err())
}

// finishCollusion ends the workload's input, waits for it to complete, and stops the colluders.
func (d *session) finishCollusion(ctx context.Context, p *workload) error {
	if _, err := d.client.inputs.AddChunks(ctx, &operatorv1.AddChunksRequest{Id: p.pipeline, First: uint32(p.chunks)}); err != nil {
		return fmt.Errorf("end the input of the %s: %w", p.title, err)
	}
	if err := d.follow(ctx, p, func(uint32) error { return nil }); err != nil {
		return err
	}
	report := p.completed.GetSample()
	d.sum.Collusion = &Collusion{
		Caught:     int(report.GetCaughtWorkers()),
		Recomputed: int(report.GetRecomputed()),
		Replaced:   int(report.GetWrong()),
		Statement:  p.completed.Statement,
	}
	for _, w := range d.workers {
		if w.kind == colluder {
			w.proc.Kill()
		}
	}
	d.console.printf("stopped the colluders")
	return nil
}
