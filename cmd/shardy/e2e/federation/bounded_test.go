package federation

import (
	"bytes"
	"encoding/hex"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// TestBoundedRunIsPaidWhenAccepted runs a pipeline with one replica on an honest and a dishonest worker.
// Its input stays open until the orchestrator has been killed while it holds the payments.
func TestBoundedRunIsPaidWhenAccepted(t *testing.T) {
	t.Parallel()
	f := startFederation(t, federationConfig{validators: 1, flags: []string{"--escrow-ahead"}})
	o := f.operators[0]
	liar := o.StartWorker("liar", o.Addr, "--dishonest", "lie")
	o.AwaitAdmitted(liar)
	tasks := site.SmallTasks(site.Rand(t), 80)
	early, late := tasks[:40], tasks[40:]
	id, want := o.submitBounded(early)
	o.AwaitEvent("the liar is caught", 0, []string{"WorkersDistrusted"}, func(*site.Event) bool { return true })
	honest := o.StartWorker("honest", o.Addr)
	o.AwaitAdmitted(honest)
	// The referee may already have recomputed every early chunk, so this worker needs others to earn anything.
	more := &operatorv1.AddChunksRequest{Id: id, First: uint32(len(early)), More: true}
	for _, task := range late {
		more.Inputs = append(more.Inputs, &operatorv1.ChunkInput{Data: task.Chunk()})
		want = append(want, task.Answer()...)
	}
	inputs := operatorv1connect.NewPipelineInputServiceClient(http.DefaultClient, o.URL())
	_, err := inputs.AddChunks(t.Context(), more)
	f.must(err)
	o.Poll("the payments are held", func() bool { return o.ledgerStatus().GetSettlement().GetHeld() >= uint64(len(late)) })
	f.kill(o)
	f.launch(o)
	if paid := o.summarizeChain(o.height()).paid; len(paid) > 0 {
		t.Errorf("%d jobs were paid before the run was accepted", len(paid))
	}

	_, err = inputs.AddChunks(t.Context(), &operatorv1.AddChunksRequest{Id: id, First: uint32(len(tasks))})
	f.must(err)
	o.AwaitPipeline(id)
	if !bytes.Equal(o.PipelineOutput(id), want) {
		t.Error("the output is wrong")
	}
	head := o.Head()
	o.Poll("settlement has seen the end", func() bool { return o.ledgerStatus().GetSettlement().GetPosition() >= head })
	o.awaitSettlement()
	status := o.ledgerStatus()
	if status.Settlement.Forfeited == 0 || status.Supply.Escrows != 0 {
		t.Errorf("want forfeits and no escrow: %v, %v", status.Settlement, status.Supply)
	}
	verdicts := o.verdictsByWorker()
	for w, want := range map[*site.Worker]uint64{liar: 0, honest: verdicts[honest.Key]} {
		if got := o.paidResults(w); got != want || verdicts[w.Key] == 0 {
			t.Errorf("%s was paid for %d of %d results, want %d", w.Name, got, verdicts[w.Key], want)
		}
		f.must(w.Stop(t.Context())) // A worker that leaves receives its last receipts.
		r := o.MustRun("worker", "receipts", "--check", "--genesis", f.genesisFile(), "--key-file", filepath.Join(o.LogDir, w.Name+".key"))
		if w == liar && strings.Contains(r.Out, "paid") {
			t.Errorf("the liar's receipts:\n%s", r.Out)
		}
	}
	o.MustRun("ledger", "verify", "--genesis", f.genesisFile())
	o.Stop()
	o.CheckLog()
}

// submitBounded submits a pipeline with a bound, one replica and an open input. It also returns the right output.
func (o *operator) submitBounded(tasks []*site.Task) (id string, output []byte) {
	o.Helper()
	req := &operatorv1.SubmitPipelineRequest{Spec: &eventv1.PipelineSpec{
		Name:       "bounded",
		NoReuse:    true,
		MoreChunks: true,
		Stages: []*eventv1.StageSpec{{
			Template: &eventv1.JobSpec{Module: o.admitPrimes(), FuelLimit: 1_000_000_000, MinTier: 1},
			Policy:   &eventv1.JobPolicy{Redundancy: 1, MaxWrongPerMillion: 100_000},
		}},
	}}
	for _, task := range tasks {
		res, err := o.Modules.PutBlob(o.Context(), &operatorv1.PutBlobRequest{Data: task.Chunk()})
		o.Must(err)
		req.Chunks = append(req.Chunks, res.Ref)
		output = append(output, task.Answer()...)
	}
	res, err := o.Pipelines.SubmitPipeline(o.Context(), req)
	o.Must(err)
	return res.Id, output
}

// verdictsByWorker counts the verdicts in the log that each worker has voted for, by hexadecimal key.
func (o *operator) verdictsByWorker() map[string]uint64 {
	o.Helper()
	type slot struct {
		job string
		n   uint32
	}
	workers := map[slot]string{}
	counts := map[string]uint64{}
	head := o.Head()
	o.AwaitEvent("the log is read", 0, nil, func(e *site.Event) bool {
		switch f := e.Fact.(type) {
		case *eventv1.ReplicaReturned:
			workers[slot{job: e.Stream, n: f.Slot}] = hex.EncodeToString(f.Worker)
		case *eventv1.TaskVerified:
			for _, n := range f.Agreeing {
				counts[workers[slot{job: e.Stream, n: n}]]++
			}
		}
		return e.Position >= head
	})
	return counts
}

func (o *operator) paidResults(w *site.Worker) uint64 {
	o.Helper()
	key, err := hex.DecodeString(w.Key)
	o.Must(err)
	account := new(ledgerv1.Account)
	o.Must(proto.Unmarshal(o.provenValue(accountProofRequest(key), seal.AccountKey(key)), account))
	return account.Settled
}
