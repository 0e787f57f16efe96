package demo

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// startFleet starts each operator's workers, and waits until the honest ones have found all other operators.
func (f *federation) startFleet(ctx context.Context) error {
	for _, o := range f.operators {
		o.honestFlags = []string{
			"--mesh-genesis", f.genesisFile(), "--mesh-allow-private", "--cache-dir", filepath.Join(f.dir, "cache"),
		}
		if err := o.startWorkers(); err != nil {
			return err
		}
		for _, other := range f.operators {
			if other != o {
				other.foreignWorkers += o.cfg.Workers
			}
		}
	}
	f.console.printf("each honest worker knows one address and the genesis, and looks for the other operators")
	return f.each(ctx, func(ctx context.Context, o *operator) error { return o.awaitWorkers(ctx) })
}

// countShared counts each operator's results, and those among them that came from the workers of other operators.
func (f *federation) countShared(ctx context.Context) error {
	for _, o := range f.operators {
		if err := o.countResults(ctx); err != nil {
			return fmt.Errorf("%s: %w", o.node, err)
		}
		f.sum.SharedResults += o.sharedResults
	}
	return nil
}

func (o *operator) countResults(ctx context.Context) error {
	stream, err := o.client.events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{Types: []string{"ReplicaReturned"}})
	if err != nil {
		return err
	}
	defer stream.Close()
	for stream.Receive() {
		for _, e := range stream.Msg().Events {
			result := new(eventv1.ReplicaReturned)
			if err := proto.Unmarshal(e.Data, result); err != nil {
				return err
			}
			key := hex.EncodeToString(result.Worker)
			o.results++
			if !slices.ContainsFunc(o.workers, func(w *worker) bool { return w.key == key }) {
				o.sharedResults++
			}
		}
	}
	return stream.Err()
}

// printFleet writes a table with tab-separated cells.
func (f *federation) printFleet(w io.Writer) {
	fmt.Fprintln(w, "operator\town workers\tshared fleet\tresults\tfrom others' workers")
	for _, o := range f.operators {
		own := len(o.workers)
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\n", o.node, own, own+o.foreignWorkers, o.results, o.sharedResults)
	}
	fmt.Fprintln(w)
}
