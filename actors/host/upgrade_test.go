package host

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

type memBlobs struct{ data sync.Map }

func (b *memBlobs) Get(_ context.Context, sum [32]byte) ([]byte, error) {
	if data, ok := b.data.Load(sum); ok {
		return data.([]byte), nil
	}
	return nil, events.ErrNotFound
}

func (b *memBlobs) Put(_ context.Context, data []byte) (*eventv1.BlobRef, error) {
	sum := sha256.Sum256(data)
	b.data.Store(sum, data)
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}, nil
}

// newUpgradingCluster returns a cluster whose members believe that one of them knows only rules version 3.
func newUpgradingCluster(t *testing.T, n int) *testCluster {
	store := new(memBlobs)
	u := newTestCluster(t, n, func(c *Config) { c.Rooms, c.Blobs, c.Referee = rooms.Of, store, honestReferee{} })
	u.setRules(3)
	time.Sleep(time.Minute) // The grace period after the start ends.
	return u
}

// setRules changes the rules version that all members know. Before an upgrade, it checks that the old members could have
// read everything that was written.
func (u *testCluster) setRules(rules uint32) {
	for r, err := range u.log.ReadAll(u.t.Context(), 0, events.Filter{}) {
		fact, unknown := events.NewFact(r.Type)
		if err := errors.Join(err, unknown); err != nil {
			u.t.Fatal(err)
		}
		ignoredByOldMembers := r.Type == "ContentClaimed"
		if u.rules > 0 && !ignoredByOldMembers && catalog.Fact(fact).Rules > u.rules {
			u.t.Errorf("%s was written under rules version %d", r.Type, u.rules)
		}
	}
	u.rules = rules
	u.place()
}

// expectRecords checks whether the log has records of each type.
func (u *testCluster) expectRecords(want bool, types ...string) {
	u.t.Helper()
	for _, typ := range types {
		if n := countEvents(u.t, u.log, typ); n > 0 != want {
			u.t.Errorf("rules version %d: the log has %d records of type %s", u.rules, n, typ)
		}
	}
}

// lastFact returns the newest fact of a type.
func lastFact[F events.Fact](u *testCluster, fact F) F {
	u.t.Helper()
	for r, err := range u.log.ReadAll(u.t.Context(), 0, events.Filter{Types: []string{events.TypeOf(fact)}}) {
		if err := errors.Join(err, proto.Unmarshal(r.Data, fact)); err != nil {
			u.t.Fatal(err)
		}
	}
	return fact
}

func (f *fixture) mustDo(to actors.Address, cmd *eventv1.Command) any {
	f.t.Helper()
	reply, err := f.host.Do(f.t.Context(), to, cmd)
	if err != nil {
		f.t.Fatal(err)
	}
	return reply
}

func (f *fixture) submitPipeline(name string, chunks int, more bool) error {
	return f.submitPipelineUnder(policyForTest(), name, chunks, more)
}

func (f *fixture) submitPipelineUnder(rules *eventv1.JobPolicy, name string, chunks int, more bool) error {
	return f.submitSampledPipeline(nil, rules, name, chunks, more)
}

func (f *fixture) submitSampledPipeline(
	sample *eventv1.SampleSpec, rules *eventv1.JobPolicy, name string, chunks int, more bool,
) error {
	_, cmd := submission(0)
	template, manifest := cmd.GetSubmitJob().Spec, make([]*eventv1.BlobRef, chunks)
	for i := range manifest {
		manifest[i] = template.Input
	}
	template.Input = nil
	part, err := f.host.chunks.putManifest(manifest)
	if err != nil {
		return err
	}
	_, err = f.host.Do(f.t.Context(), actors.PipelineAddress(events.DeriveEntityID([]byte(name))), &eventv1.Command{
		Kind: &eventv1.Command_SubmitPipeline{SubmitPipeline: &eventv1.SubmitPipeline{Spec: &eventv1.PipelineSpec{
			Manifest: part.Manifest, Chunks: part.Chunks, MoreChunks: more, PrefixedJobs: true, Sample: sample,
			Stages: []*eventv1.StageSpec{{Template: template, Policy: rules}},
		}}},
	})
	return err
}

func TestPipelineFeaturesWaitForUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradingCluster(t, 2)
		defer u.close()
		for i, p := range u.members {
			p.onDeliver = p.ack
			p.worker(2*i, 400)
			p.worker(2*i+1, 400)
			if err := p.submitPipeline("streamed", 1, true); !errors.Is(err, ErrUpgrading) {
				t.Errorf("member %d: more_chunks: %v", i, err)
			}
		}
		p := u.members[0]
		if err := p.submitPipeline("whole", 300, false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if n := countEvents(t, u.log, "JobSubmitted"); n != pipeline.Window || lastFact(u, &eventv1.PipelineSubmitted{}).Spec.PrefixedJobs {
			t.Errorf("%d jobs of %v", n, lastFact(u, &eventv1.PipelineSubmitted{}))
		}
		u.expectRecords(false, "WindowChanged")

		u.setRules(actors.Rules)
		time.Sleep(time.Second)
		if n := countEvents(t, u.log, "JobSubmitted"); n != 300 {
			t.Errorf("%d jobs after the upgrade, want 300", n)
		}
		if err := p.submitPipeline("streamed", 1, true); err != nil || !lastFact(u, &eventv1.PipelineSubmitted{}).Spec.PrefixedJobs {
			t.Errorf("after the upgrade: %v, %v", lastFact(u, &eventv1.PipelineSubmitted{}), err)
		}
	})
}

func TestModuleSourceWaitsForUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradingCluster(t, 1)
		defer u.close()
		for _, rules := range []uint32{3, actors.Rules} {
			u.setRules(rules)
			synctest.Wait()
			sum := sha256.Sum256([]byte{byte(rules)})
			u.members[0].mustDo(actors.Address{Room: actors.ModuleType, ID: hex.EncodeToString(sum[:])}, &eventv1.Command{
				Kind: &eventv1.Command_AdmitModule{AdmitModule: &eventv1.AdmitModule{
					Original: sum[:], Name: sum[:], Rewriter: 1, Class: eventv1.ModuleClass_MODULE_CLASS_INTEGER, Size: 1, Source: &eventv1.BlobRef{Sha256: sum[:]},
				}},
			})
			if m := lastFact(u, &eventv1.ModuleAdmitted{}); (m.Source != nil) != (rules == actors.Rules) {
				t.Errorf("rules version %d: %v", rules, m)
			}
		}
	})
}

func TestLateTasksWaitForUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradingCluster(t, 1)
		defer u.close()
		p := u.members[0]
		p.stallWorker()
		p.addSmallWorkers(3)
		ids := p.submitChunks(30)
		time.Sleep(3 * time.Second)
		extendAll := func() {
			p.fixture.mu.Lock()
			defer p.fixture.mu.Unlock()
			for _, task := range p.delivered {
				p.host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_ExtendDeadline{
					ExtendDeadline: &eventv1.ExtendDeadline{Token: task.Token, TimeoutMs: 2 * policyForTest().MaxExecutionTimeoutMs},
				}}, nil)
			}
		}
		extendAll()
		p.fixture.mu.Lock()
		for _, task := range p.delivered { // A gateway does this when a worker lowers its credits.
			p.host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_StripSlot{
				StripSlot: &eventv1.StripSlot{Token: task.Token, Reason: eventv1.StripReason_STRIP_REASON_TAKEN_BACK},
			}}, nil)
		}
		p.fixture.mu.Unlock()
		synctest.Wait()
		u.expectRecords(false, "SpareOpened", "AssignmentStripped", "DeadlineExtended")

		u.setRules(actors.Rules)
		extendAll()
		u.waitVerified(ids)
		u.expectRecords(true, "SpareOpened", "AssignmentStripped", "DeadlineExtended")
	})
}

func TestQuarantineWaitsForUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradingCluster(t, 2)
		defer u.close()
		to, p := actors.WorkerAddress(key(0)), u.members[0]
		p.mustDo(to, &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{ConnectWorker: &eventv1.ConnectWorker{Key: key(0), Session: key(0)[:16]}}})
		p.mustDo(to, &eventv1.Command{Kind: &eventv1.Command_DrainWorker{DrainWorker: &eventv1.DrainWorker{By: "ann", Reason: "repair"}}})
		standingAfterLies := func(p *testMember) worker.Standing {
			p.mustDo(to, &eventv1.Command{Kind: &eventv1.Command_RecordWork{RecordWork: &eventv1.RecordWork{
				Delta: &eventv1.Tally{Contradicted: 5, Refuted: 5, Redone: 1},
			}}})
			return p.mustDo(to, &eventv1.Command{Kind: &eventv1.Command_CheckStanding{CheckStanding: &eventv1.CheckStanding{}}}).(worker.Standing)
		}
		for i, p := range u.members {
			if s := standingAfterLies(p); s.Quarantine != nil || !s.Trusted || !s.Drained {
				t.Errorf("member %d: %+v, want only a drain", i, s)
			}
			// Rules version 4 would add the time.
			want := &eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Contradicted: 5}}
			if got := lastFact(u, &eventv1.ReliabilityChanged{}); !proto.Equal(got, want) {
				t.Errorf("member %d recorded %v, want %v", i, got, want)
			}
		}
		for r, err := range u.log.Read(t.Context(), to.Stream(), events.Span{}) {
			var envelope eventv1.Envelope
			if err := errors.Join(err, proto.Unmarshal(r.Meta, &envelope)); err != nil || envelope.Rules != 3 {
				t.Errorf("%s has rules version %d, %v", r.Type, envelope.Rules, err)
			}
		}
		invalid := policy.Default()
		invalid.Admission.Quarantine = &eventv1.QuarantinePolicy{WrongResults: 1000}
		_, err := p.host.Do(t.Context(), actors.Address{Room: actors.PolicyType, ID: policy.ID}, &eventv1.Command{
			Kind: &eventv1.Command_ChangePolicy{ChangePolicy: &eventv1.ChangePolicy{Policy: invalid}},
		})
		if !errors.Is(err, policy.ErrInvalid) {
			t.Errorf("invalid policy: %v", err)
		}

		u.setRules(actors.Rules)
		if s := standingAfterLies(p); s.Quarantine == nil {
			t.Errorf("after the upgrade: %+v, want a quarantine", s)
		}
	})
}

func TestOldRulesOutlastTheirMemberBriefly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g commonRules
		old, left, replaced := View{Members: []string{"old"}, Rules: 3}, View{Rules: 4}, View{Members: []string{"new"}, Rules: 4}
		for i, c := range []struct {
			views       []View
			now, waited uint32
		}{
			{[]View{old, left}, 3, 4},
			{[]View{old, left, replaced}, 4, 4},
			{[]View{old, left, old}, 3, 3},
		} {
			for _, v := range c.views {
				g.update(v)
			}
			now := g.version.Load()
			time.Sleep(departureGrace + time.Second)
			if waited := g.version.Load(); now != c.now || waited != c.waited {
				t.Errorf("case %d: version %d and then %d, want %d and %d", i, now, waited, c.now, c.waited)
			}
		}
	})
}
