package deleter

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const secret = "the bytes that both tenants have"

// writers prepare the ways in which a fact begins to use the secret.
var writers = map[string]func(*member) (use func() error){
	"upload": func(m *member) func() error { return func() error { return m.claim("bob", secret) } },
	"job":    func(m *member) func() error { return func() error { return m.submit("new", "bob", secret) } },
	"chunk":  func(m *member) func() error { return func() error { return m.submitPipeline("new", "bob", secret) } },
	"output": func(m *member) func() error {
		t := m.running("new", "bob")
		return func() error {
			return m.do(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
				Token: t.Token, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: refOf(secret), Fuel: 1, Attestation: bytes.Repeat([]byte{1}, 64),
			}}})
		}
	},
}

// TestConcurrentUseKeepsItsContent stores the bytes at each step of their deletion, and uses them at each later step,
// at the member that deletes and at one that lags.
func TestConcurrentUseKeepsItsContent(t *testing.T) {
	soaktest.SkipShort(t)
	const steps = 9 // start, mark, announce, two acknowledgements, decide, complete, finish, and afterwards
	for name, prepare := range writers {
		for _, at := range []string{"a", "b"} {
			outcomes := map[string]int{}
			for storeAt := range steps {
				for useAt := storeAt; useAt < steps; useAt++ {
					synctest.Test(t, func(t *testing.T) {
						outcome, stored := interleave(t, prepare, at, storeAt, useAt)
						if outcomes[outcome]++; !stored {
							t.Errorf("%s at %s, stored at step %d and used at step %d: %s, but the content is gone", name, at, storeAt, useAt, outcome)
						}
					})
				}
			}
			if len(outcomes) != 4 {
				t.Errorf("%s at %s: the outcomes were %v, want each of four", name, at, outcomes)
			}
		}
	}
}

func interleave(t *testing.T, prepare func(*member) func() error, at string, storeAt, useAt int) (outcome string, stored bool) {
	w := newWorld(t)
	w.turns = make(chan struct{})
	for _, node := range []string{"a", "b"} {
		w.listMember(&eventv1.MemberJoined{Who: &eventv1.MemberId{Node: node, Run: 1}})
	}
	members := map[string]*member{"a": w.start("a", true), "b": w.start("b", false)}
	w.must(members["a"].claim("*", "module"))
	members["a"].ended("old", "ann", secret)
	writer := members[at]
	use := prepare(writer)
	id := members["a"].deleteTenant("ann")

	mayUse, used, announced := make(chan struct{}), make(chan error, 1), false
	for step := 0; step <= useAt; step++ {
		if synctest.Wait(); step == storeAt {
			go func() {
				writer.put(secret)
				<-mayUse
				used <- use()
			}()
		}
		if step == useAt {
			_, s, _ := members["a"].gate.snapshot()
			announced = s.Round > 0
			close(mayUse)
		}
		synctest.Wait()
		w.step()
	}
	for w.step() {
	}
	switch err, totals := <-used, members["a"].outcome(id); {
	case errors.Is(err, actors.ErrErasing):
		outcome = "refused"
		writer.put(secret)
		w.must(use())
	case err != nil:
		t.Fatal(err)
	case totals.ErasedBytes >= uint64(len(secret)):
		outcome = "stored again"
	case announced || at == "a" && useAt == 2: // At step 2 the list is computed, but not recorded yet.
		outcome = "spared"
	default:
		outcome = "never listed"
	}
	return outcome, w.has(secret) && w.erasures()[sha256.Sum256([]byte(secret))] == nil
}

// TestDeletionContinuesAfterCrash stops the process before each of a deletion's commands.
func TestDeletionContinuesAfterCrash(t *testing.T) {
	soaktest.SkipShort(t)
	for crashAt, finished := 0, false; !finished; crashAt++ {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.turns = make(chan struct{})
			m := w.start("a", true)
			for _, data := range []string{"module", "chunk", "shared", "upload"} {
				m.put(data)
			}
			m.ended("job", "ann", "input")
			m.ended("other", "bob", "shared")
			w.must(errors.Join(m.claim("ann", "upload"), m.claim("ann", "chunk"), m.submitPipeline("pipeline", "ann", "chunk", "shared")))
			synctest.Wait()
			id := m.deleteTenant("ann")
			for range crashAt {
				finished = !w.step()
			}
			m.stop()
			m = w.start("a", true)
			for w.step() {
			}
			got := m.outcome(id)
			if got.Jobs != 3 || got.Pipelines != 1 || got.ErasedBlobs != 4 || got.KeptBlobs < 1 || len(w.erasures()) != 4 {
				t.Errorf("crash at step %d: %v", crashAt, got)
			}
			for data, want := range map[string]bool{"input": false, "chunk": false, "upload": false, "shared": true, "module": true} {
				if w.has(data) != want {
					t.Errorf("crash at step %d: %q is stored: %t", crashAt, data, !want)
				}
			}
			if stored, err := m.Holdings().StoredBytes(t.Context(), "ann"); stored != 0 || err != nil {
				t.Errorf("crash at step %d: %d bytes are stored, %v", crashAt, stored, err)
			}
		})
	}
}

// TestTruncatedListIsCompleted also covers chunks that never became jobs, which only their manifest names.
func TestTruncatedListIsCompleted(t *testing.T) {
	soaktest.SkipShort(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.turns = make(chan struct{})
		m := w.start("a", true)
		chunks := make([]string, deletion.MaxBatch+10)
		for i := range chunks {
			chunks[i] = fmt.Sprint("chunk ", i)
			m.put(chunks[i])
		}
		w.must(m.submitPipeline("pipeline", "ann", chunks...))
		id := m.deleteTenant("ann")
		for _, phase := range []deletion.Phase{deletion.Announcing, deletion.Running} {
			for _, s, _ := m.gate.snapshot(); s.Phase != phase; _, s, _ = m.gate.snapshot() {
				if !w.step() {
					t.Fatalf("the deletion has not reached phase %d", phase)
				}
			}
			m.stop()
			m = w.start("a", true)
		}
		for w.step() {
		}
		if got := m.outcome(id).ErasedBlobs; got != uint64(len(chunks))+2 { // with the module and the manifest
			t.Errorf("%d blobs were erased", got)
		}
		for _, chunk := range chunks {
			if w.has(chunk) {
				t.Fatalf("%s remains", chunk)
			}
		}
	})
}

func TestSuccessorWaitsUntilTheMemberIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.turns = make(chan struct{})
		for _, node := range []string{"a", "b"} {
			w.listMember(&eventv1.MemberJoined{Who: &eventv1.MemberId{Node: node, Run: 1}})
		}
		a := w.start("a", true)
		a.ended("old", "ann", secret)
		id := a.deleteTenant("ann")
		for w.step() {
		}
		if !w.has(secret) {
			t.Fatal("the content was erased before b had acknowledged")
		}
		a.stop()
		b := w.start("b", true)
		for w.step() {
		}
		if s, _ := b.Get(t.Context(), id); s.Node != "a" || !w.has(secret) {
			t.Fatalf("%s carries out the deletion of a member", s.Node)
		}
		w.listMember(&eventv1.MemberLost{Who: &eventv1.MemberId{Node: "a", Run: 1}})
		for w.step() {
		}
		if b.outcome(id); w.has(secret) {
			t.Error("the content remains")
		}
	})
}

func TestDeletionDoesNotWaitForTheIndexOfAnEarlierLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var leader atomic.Value
		leader.Store("lean")
		w.leader = func() string { return leader.Load().(string) }
		w.indexing = map[string]chan struct{}{"lean": make(chan struct{})}
		for _, node := range []string{"lean", "full"} {
			w.listMember(&eventv1.MemberJoined{Who: &eventv1.MemberId{Node: node, Run: 1}})
		}
		w.start("lean", true)
		full := w.start("full", true)
		full.ended("old", "ann", secret)
		id := full.deleteTenant("ann")
		time.Sleep(time.Minute)
		if s, _ := full.Get(t.Context(), id); s.Node != "" {
			t.Fatalf("%s has started the deletion", s.Node)
		}
		leader.Store("full")
		time.Sleep(time.Minute)
		if w.has(secret) {
			t.Error("the content remains")
		}
	})
}

func TestRingersGoWithTheirOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		m := w.start("a", true)
		m.ended("original", "ann", secret)
		m.ended("other", "bob", "other input")
		w.must(errors.Join(m.submit("copy", "", secret), m.submit("other copy", "", "other input")))
		id := m.deleteTenant("ann")
		synctest.Wait()
		if got := m.outcome(id); got.Jobs != 1 || w.has(secret) {
			t.Errorf("got %v; stored: %t", got, w.has(secret))
		}
		for name, want := range map[string]job.Phase{"copy": job.Cancelled, "other copy": job.Open} {
			if s, _, err := m.host.Inspect(t.Context(), actors.JobAddress(idOf(name))); err != nil || s.(job.State).Phase != want {
				t.Errorf("%s is not %s: %v", name, want, err)
			}
		}
		review := &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Outvoted: true}}}
		if err := m.do(actors.JobAddress(idOf("original")), review); !errors.Is(err, actors.ErrDeleted) {
			t.Errorf("a review: %v", err)
		}
	})
}

func TestRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.retention = 100 * time.Second
		m := w.start("a", true)
		w.must(m.do(tenant.Address("bob"), &eventv1.Command{Kind: &eventv1.Command_ChangeTenant{ChangeTenant: &eventv1.ChangeTenant{
			Tenant: "bob", Set: &eventv1.TenantSettings{RetentionMs: new(uint64(300_000))}, By: "root",
		}}}))
		m.ended("old", "ann", "old")
		m.ended("bob's", "bob", "bob's")
		m.put("unused")
		m.put("open")
		w.must(errors.Join(m.claim("ann", "unused"), m.claim("ann", "open"), m.submit("open", "ann", "open")))
		time.Sleep(60 * time.Second)
		m.ended("young", "ann", "young")
		for _, step := range []struct {
			after time.Duration
			want  string
		}{
			{39 * time.Second, "[old unused young bob's open]"}, {13 * time.Second, "[young bob's open]"}, {time.Minute, "[bob's open]"}, {140 * time.Second, "[open]"},
		} {
			time.Sleep(step.after)
			var stored []string
			for _, data := range []string{"old", "unused", "young", "bob's", "open"} {
				if w.has(data) {
					stored = append(stored, data)
				}
			}
			if fmt.Sprint(stored) != step.want {
				t.Errorf("stored: %v, want %s", stored, step.want)
			}
		}
		if last, err := m.Last(t.Context()); last != 3 || err != nil {
			t.Errorf("%d deletions, %v; want 3", last, err)
		}
	})
}

func TestSearch(t *testing.T) {
	for want := range uint64(70) {
		for known := range want + 1 {
			if got, _ := search(known, func(n uint64) (bool, error) { return n <= want, nil }); got != want {
				t.Fatalf("from %d: got %d, want %d", known, got, want)
			}
		}
	}
}

// A restarted member reads the pipeline again, perhaps after its manifest was erased.
func TestTotalsDoNotDependOnARestart(t *testing.T) {
	var chunks []string
	for i := range pipeline.Window + 100 { // The last ones get no job.
		chunks = append(chunks, fmt.Sprint("chunk ", i))
	}
	var all []*eventv1.DeletionTotals
	for steps, interrupted := int64(0), true; interrupted && !t.Failed(); steps++ {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			var left atomic.Int64
			left.Store(steps + 1) // The first command is the request.
			w.refuse = func(to actors.Address) error {
				if to.Room == actors.DeletionType && left.Add(-1) < 0 {
					return events.ErrUnavailable
				}
				return nil
			}
			m := w.start("a", true)
			m.ended("other", "bob", chunks[len(chunks)-1])
			w.must(m.submitPipeline("pipeline", "ann", chunks...))
			synctest.Wait()
			id := m.deleteTenant("ann")
			time.Sleep(3 * pollEvery)
			m.stop()
			interrupted = left.Swap(1000) < 0
			m = w.start("a", true)
			time.Sleep(3 * pollEvery)
			all = append(all, m.outcome(id))
		})
	}
	for steps, got := range all {
		if want := all[len(all)-1]; !proto.Equal(got, want) || got.KeptBlobs == 0 || got.ReleasedBlobs < uint64(len(chunks)) {
			t.Errorf("after a restart at step %d, the totals are %v, and without one %v", steps, got, want)
		}
	}
}
