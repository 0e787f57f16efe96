package operator_test

import (
	"fmt"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// submitWithPolicy submits two stages, of which the second has the overrides, and returns the recorded spec.
func submitWithPolicy(t *testing.T, w *operatortest.World, spec *eventv1.PipelineSpec, work *eventv1.JobSpec, overrides *eventv1.JobPolicy) (*eventv1.PipelineSpec, error) {
	work.Module = w.Module(t)
	spec.Stages = []*eventv1.StageSpec{{Template: work}, {Template: work, Policy: overrides}}
	res, err := dial(w, "root").SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{Spec: spec, Inputs: inputs("a")})
	if err != nil {
		return nil, err
	}
	for r, err := range w.Log.Read(t.Context(), actors.PipelineAddress(res.Id).Stream(), events.Span{Limit: 1}) {
		if err != nil {
			t.Fatal(err)
		}
		fact, err := events.Decode(r)
		if err != nil {
			t.Fatal(err)
		}
		spec = fact.(*eventv1.PipelineSubmitted).Spec
	}
	return spec, nil
}

func TestSubmissionChoosesTheSample(t *testing.T) {
	never := func(p *eventv1.Policy) { p.Standard.Referee = eventv1.RefereeMode_REFEREE_MODE_NEVER }
	noBudget := func(p *eventv1.Policy) { p.RefereeCpuMsPerMinute = 0 }
	allowance := func(p *eventv1.Policy) { p.Standard.MaxWrongPerMillion = 500 }
	forbid := func(p *eventv1.Policy) { p.ForbidSingleReplica = true }
	for name, test := range map[string]*struct {
		change          func(*eventv1.Policy)
		referees        int
		spec            eventv1.PipelineSpec
		work            eventv1.JobSpec
		bound, replicas uint32
		want            string // a part of the result or of the error
	}{
		"default":             {want: "sample true, bound 0, allowance 0, replicas 2, margin 2"},
		"one replica":         {bound: 900, replicas: 1, want: "sample true, bound 900, allowance 0, replicas 1, margin 1"},
		"above the allowance": {change: allowance, bound: 900, want: "bound 900, allowance 500, replicas 2"},
		"below the allowance": {change: allowance, bound: 90, want: "bound 90, allowance 90"},
		"only an allowance":   {change: allowance, replicas: 1, want: "--max-wrong-per-million"},
		"no bound":            {replicas: 1, want: "--max-wrong-per-million"},
		"forbidden":           {change: forbid, bound: 900, replicas: 1, want: "forbid_single_replica"},
		"empty bound":         {bound: 1_000_000, replicas: 1, want: "allows every chunk to be wrong"},
		"no referee":          {change: never, want: "sample false"},
		"bound, no referee":   {change: never, bound: 900, want: "does not check stage 0"},
		"no budget":           {change: noBudget, bound: 900, want: "serve --referee"},
		"trusted worker":      {change: noBudget, referees: 1, bound: 900, want: "bound 900"},
		"stress":              {work: eventv1.JobSpec{Kind: eventv1.JobKind_JOB_KIND_STRESS}, want: "sample false"},
		"own sample":          {spec: eventv1.PipelineSpec{Sample: &eventv1.SampleSpec{MaxWrongPerMillion: 9}}, want: "must not be set"},
		"own sampling":        {work: eventv1.JobSpec{Sampling: eventv1.Sampling_SAMPLING_BOUNDED}, want: "must not be set"},
		"own recomputation":   {work: eventv1.JobSpec{Recomputation: 1}, want: "must not be set"},
		"own barred":          {work: eventv1.JobSpec{Barred: []*eventv1.Party{{Worker: operatortest.Key(0)}}}, want: "barred"},
	} {
		t.Run(name, func(t *testing.T) {
			w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { d.Referees = test.referees })
			if test.change != nil {
				p := policy.Default()
				test.change(p)
				if _, err := dial(w, "root").ChangePolicy(t.Context(), &operatorv1.ChangePolicyRequest{Policy: p, Reason: name}); err != nil {
					t.Fatal(err)
				}
			}
			spec, err := submitWithPolicy(t, w, &test.spec, &test.work, &eventv1.JobPolicy{MaxWrongPerMillion: test.bound, Redundancy: test.replicas})
			if err != nil {
				wantCode(t, name, err, connect.CodeInvalidArgument, "")
				wantText(t, err.Error(), test.want)
				return
			}
			p := spec.Stages[1].Policy
			wantText(t, fmt.Sprintf("sample %t, bound %d, allowance %d, replicas %d, margin %d",
				spec.Sample != nil, spec.Sample.GetMaxWrongPerMillion(), p.MaxWrongPerMillion, p.Redundancy, p.Margin), test.want)
		})
	}
}

func TestRepeatedRequestCannotTightenItsBound(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	for _, bound := range []uint32{900, 900, 90} {
		_, err := submitWithPolicy(t, w, &eventv1.PipelineSpec{RequestId: "r"}, new(eventv1.JobSpec), &eventv1.JobPolicy{MaxWrongPerMillion: bound})
		if bound == 90 {
			wantCode(t, "a stricter bound", err, connect.CodeAlreadyExists, "")
		} else if err != nil {
			t.Error(err)
		}
	}
}

func TestIndependentPoolOptsOutOfTheDefaultSample(t *testing.T) {
	w, _ := startWithPools(t)
	change := &operatorv1.ChangePoolRequest{Name: "rack", NoSample: new(true)}
	_, err := poolClient(w, "ops").ChangePool(t.Context(), change)
	wantText(t, fmt.Sprint(err), "requires independent")
	change.Independent = new(true)
	if _, err := poolClient(w, "ops").ChangePool(t.Context(), change); err != nil {
		t.Fatal(err)
	}
	for _, bound := range []uint32{0, 900} {
		spec, err := submitWithPolicy(t, w, &eventv1.PipelineSpec{Pool: "rack"}, new(eventv1.JobSpec), &eventv1.JobPolicy{MaxWrongPerMillion: bound})
		if err != nil || (spec.Sample != nil) != (bound > 0) {
			t.Errorf("bound %d: %v, %v", bound, spec, err)
		}
	}
	upgrading := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { d.Rules = func() uint32 { return 5 } })
	_, err = poolClient(upgrading, "ops").ChangePool(t.Context(), change)
	wantCode(t, "during an upgrade", err, connect.CodeFailedPrecondition, "UPGRADING")
}

func TestFailedRecomputationCanBeRequeuedOrEdited(t *testing.T) {
	for _, edit := range []bool{false, true} {
		w := operatortest.Start(t, configWithTokens())
		first := make(chan actors.Task, 2)
		w.Do(func(w *operatortest.World, task actors.Task) {
			first <- task
			operatortest.Echo(w, task)
		})
		p := submitStreamed(t, w, 1, "a")
		p.awaitState(operatorv1.PipelineState_PIPELINE_STATE_RUNNING, 1)
		w.Do(operatortest.Trap)
		for _, cmd := range []*eventv1.Command{ // The world has no referee to catch the worker.
			{Kind: &eventv1.Command_DistrustWorkers{DistrustWorkers: &eventv1.DistrustWorkers{Workers: [][]byte{(<-first).Worker}}}},
			{Kind: &eventv1.Command_RecomputeChunks{RecomputeChunks: &eventv1.RecomputeChunks{Chunks: []uint32{0}}}},
		} {
			if _, err := w.Host.Do(t.Context(), actors.PipelineAddress(p.id), cmd); err != nil {
				t.Fatal(err)
			}
		}
		job := p.awaitFailedJob()
		w.Do(operatortest.Echo)
		var err error
		if edit {
			_, err = p.alice.EditDeadLetter(t.Context(), &operatorv1.EditDeadLetterRequest{Id: job, Reason: "more", Edit: &operatorv1.DeadLetterEdit{FuelLimit: new(uint64(2000))}})
		} else {
			_, err = p.alice.RequeueDeadLetters(t.Context(), &operatorv1.RequeueDeadLettersRequest{Which: requeueIDs(job), Reason: "again"})
		}
		if err != nil {
			t.Fatal(err)
		}
		p.follow(&operatorv1.DownloadOutputRequest{}).expect("a")
		p.add(1, false)
		p.awaitState(operatorv1.PipelineState_PIPELINE_STATE_COMPLETED, 1)
	}
}

func (p *streamedPipeline) awaitFailedJob() string {
	watch := p.watchResults(0)
	for watch.Receive() {
		for _, r := range watch.Msg().Results {
			if r.Output == nil {
				return r.Job
			}
		}
	}
	p.t.Fatalf("no chunk has failed: %v", watch.Err())
	return ""
}
