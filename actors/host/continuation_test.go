package host

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	chainSegments    = 12
	chainSegmentTime = 5 * time.Second // longer than any lease between members
)

// startChains starts chunks in segments on a cluster of three. The workers have one credit each. They alternate between
// the last two members.
func startChains(t *testing.T, workers, chunks int) (u *testCluster, ids []string) {
	const fuel = chainSegments * story.SegmentLength
	store := new(memBlobs)
	u = newTestCluster(t, 3, func(c *Config) { c.Blobs = store })
	for _, p := range u.members {
		p.onDeliver = func(task actors.Task) {
			input, _ := store.Get(t.Context(), [32]byte(task.Spec.Input.Sha256))
			body, next, used := story.AdvanceSegment(input, fuel)
			output := next.After(body)
			_, _ = store.Put(t.Context(), output)
			time.AfterFunc(chainSegmentTime, func() { p.finishWithFuel(task, string(output), used) })
		}
	}
	for i := range workers {
		u.members[1+i%2].worker(i, 1)
	}
	time.Sleep(20 * time.Second) // The grace period after the start ends.
	for i := range chunks {
		id, cmd := submission(i)
		spec := cmd.GetSubmitJob().Spec
		spec.Input, _ = store.Put(t.Context(), []byte(id))
		spec.FuelLimit = 10 * fuel
		spec.SegmentFuel = story.SegmentLength
		if _, err := u.members[0].host.Do(t.Context(), actors.JobAddress(id), cmd); err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	return u, ids
}

func (u *testCluster) segmentsOf(id string) []*eventv1.Segment {
	s := u.members[0].state(id)
	return s.Chain().Segments
}

// There are more chunks than pairs, so most segments wait for a busy worker of another member.
func TestSameWorkersContinueAcrossMembers(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u, ids := startChains(t, 8, 6)
		defer u.close()
		u.waitVerified(ids)
		for _, id := range ids {
			segments := u.segmentsOf(id)
			for i := 1; i < chainSegments; i++ {
				if !segment.SameWorkers(segments[0].Workers, segments[i].Workers) {
					t.Fatalf("chunk %s has changed hands at segment %d", id, i)
				}
			}
		}
	})
}

func TestUnavailableWorkerIsReplacedAcrossMembers(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, remove := range map[string]func(*Host, []byte){
		"gone":     (*Host).WorkerGone,
		"draining": func(h *Host, key []byte) { h.WorkerDrain(key, true) },
	} {
		// With three workers, two remain, and the first attempt at a third replica fails.
		for workers, replicas := range map[int]int{8: 3, 3: 2} {
			synctest.Test(t, func(t *testing.T) {
				u, ids := startChains(t, workers, 1)
				defer u.close()
				begin := time.Now()
				time.Sleep(chainSegmentTime * 3 / 2)
				pair := u.segmentsOf(ids[0])[0].Workers
				for _, p := range u.members {
					if p.connected[string(pair[0].Worker)] {
						remove(p.host, pair[0].Worker)
					}
				}
				u.waitVerified(ids)
				last := u.segmentsOf(ids[0])[chainSegments-1].Workers
				has := func(w *eventv1.Party) bool {
					return slices.ContainsFunc(last, func(o *eventv1.Party) bool { return slices.Equal(o.Worker, w.Worker) })
				}
				if has(pair[0]) || !has(pair[1]) || len(last) != replicas {
					t.Errorf("%s, of %d: the chunk went from %v to %v", name, workers, pair, last)
				}
				limit := (chainSegments+2)*chainSegmentTime + time.Duration(3-replicas)*50*time.Second
				if took := time.Since(begin); took > limit {
					t.Errorf("%s, of %d: the chunk took %v, want at most %v", name, workers, took, limit)
				}
			})
		}
	}
}
