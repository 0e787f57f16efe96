package leaderboard

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A scene has a log, and an index that follows it and is restarted at every check.
type scene struct {
	*testing.T
	log  *memlog.Log
	path string
}

func newScene(t *testing.T) scene {
	s := scene{T: t, log: memlog.New(), path: filepath.Join(t.TempDir(), "contributions")}
	for _, worker := range []string{"a", "b", "c", "d"} {
		s.name(worker, worker)
	}
	return s
}

func (s scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s scene) write(to actors.Address, facts ...events.Fact) {
	s.Helper()
	drafts, err := events.Encode(events.Origin{}, facts)
	s.must(err)
	for i := range drafts {
		_, _ = rand.Read(drafts[i].ID[:])
	}
	_, err = s.log.Append(s.Context(), to.Stream(), events.Any, drafts...)
	s.must(err)
}

func hash(text string) []byte {
	sum := sha256.Sum256([]byte(text))
	return sum[:]
}

func blob(text string) *eventv1.BlobRef { return &eventv1.BlobRef{Sha256: hash(text)} }

func (s scene) name(worker, name string) {
	s.write(actors.WorkerAddress(hash(worker)), &eventv1.ProfileReported{Profile: &eventv1.Profile{DisplayName: name}})
}

// compute submits a job, and records one result of each worker.
func (s scene) compute(id string, spec *eventv1.JobSpec, workers ...string) actors.Address {
	job := actors.JobAddress(id)
	s.write(job, &eventv1.JobSubmitted{Spec: spec})
	for slot, worker := range workers {
		s.write(job, &eventv1.ReplicaReturned{Slot: uint32(slot), Worker: hash(worker)})
	}
	return job
}

func verdict(output string, fuel uint64, agreeing ...uint32) *eventv1.TaskVerified {
	return &eventv1.TaskVerified{Output: blob(output), Fuel: fuel, Agreeing: agreeing}
}

// A flakyLog fails the first read of each stream.
type flakyLog struct {
	*memlog.Log
	failed map[string]bool
}

func (l flakyLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if l.failed[stream] {
		return l.Log.Read(ctx, stream, span)
	}
	l.failed[stream] = true
	return func(yield func(events.Record, error) bool) { yield(events.Record{}, events.ErrUnavailable) }
}

func (s scene) catchUp(path string, log logread.StreamReader) *Board {
	s.Helper()
	x, err := Open(s.Context(), path, log, slog.Default())
	for errors.Is(err, events.ErrUnavailable) {
		x, err = Open(s.Context(), path, log, slog.Default())
	}
	s.must(err)
	var batch []events.Record
	for r, err := range s.log.ReadAll(s.Context(), x.Position(), x.Filter()) {
		s.must(err)
		batch = append(batch, r)
	}
	err = events.ErrUnavailable
	for errors.Is(err, events.ErrUnavailable) {
		err = x.Apply(s.Context(), batch, batch[len(batch)-1].Pos)
	}
	s.must(err)
	s.must(x.Save())
	return x.Board()
}

// board returns the counts after a restart, and compares them with those of a rebuild that meets outages.
func (s scene) board() *Board {
	s.Helper()
	restarted := s.catchUp(s.path, s.log)
	rebuilt := s.catchUp("", flakyLog{Log: s.log, failed: map[string]bool{}})
	if !reflect.DeepEqual(restarted, rebuilt) {
		s.Errorf("a restart gives %+v, but a rebuild %+v", restarted, rebuilt)
	}
	return restarted
}

// want checks the results and fuel of the fleet, and the fuel of its leaders by name.
func (s scene) want(want string) {
	s.Helper()
	b := s.board()
	var leaders []string
	for _, row := range b.Leaders {
		leaders = append(leaders, fmt.Sprint(" ", row.Name, "=", row.Fuel))
	}
	slices.Sort(leaders)
	if got := fmt.Sprint(b.Results, "/", b.Fuel, strings.Join(leaders, "")); got != want {
		s.Errorf("got %s, want %s", got, want)
	}
}

func TestOnlyVerifiedResultsCount(t *testing.T) {
	s := newScene(t)
	job := s.compute("disputed", nil, "a", "b", "c")
	s.want("0/0")
	s.write(job, verdict("x", 5, 0, 2))
	s.want("2/10 a=5 c=5")

	single := verdict("x", 7, 0)
	single.Basis = eventv1.VerdictBasis_VERDICT_BASIS_SINGLE
	s.write(s.compute("stress", nil, "d"), single)
	s.want("2/10 a=5 c=5")
	s.write(s.compute("bounded", &eventv1.JobSpec{Sampling: eventv1.Sampling_SAMPLING_BOUNDED}, "d"), single)
	s.want("3/17 a=5 c=5 d=7")
	single.Basis = eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER
	s.write(s.compute("ringer", nil, "b"), single)
	s.want("4/24 a=5 b=7 c=5 d=7")
}

func TestJobCorrectsItsVerdict(t *testing.T) {
	s := newScene(t)
	s.write(s.compute("honest", nil, "a", "d"), verdict("x", 1, 0, 1))
	job := s.compute("forged", nil, "a", "b", "c")
	s.write(job, verdict("wrong", math.MaxUint64, 0, 1))
	if got := s.board().Row(hash("a")).Fuel; got != 1<<64 {
		t.Errorf("the fuel is %g, want 2^64", got)
	}
	s.write(job, verdict("right", 5, 2))
	s.want("3/7 a=1 c=5 d=1")
	s.write(job, &eventv1.JobDeadLettered{Corrects: true}, &eventv1.JobRequeued{})
	s.want("2/2 a=1 d=1")
	s.write(job, &eventv1.ReplicaReturned{Slot: 3, Worker: hash("d")}, verdict("right", 5, 3))
	s.want("3/7 a=1 d=6")
}

func TestPipelineReplacesVerdict(t *testing.T) {
	p := actors.PipelineAddress("p")
	original := pipeline.ChunkJobID(p.ID, true, 0, 0)
	begin := func(t *testing.T, job string, first *eventv1.SettledJob) scene {
		s := newScene(t)
		s.write(p, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Sample: new(eventv1.SampleSpec)}})
		s.write(s.compute(job, nil, "a", "b"), verdict("first", 9, 0, 1))
		s.write(p, &eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{first}})
		s.want("2/18 a=9 b=9")
		return s
	}
	correction := func(job, output string) events.Fact {
		return &eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Job: job, Output: blob(output), Corrected: true}}}
	}
	t.Run("the job is corrected later or never", func(t *testing.T) {
		s := begin(t, original, &eventv1.SettledJob{})
		s.write(p, correction("", "right"))
		s.want("0/0")
		s.write(actors.JobAddress(original), verdict("right", 5))
		s.want("0/0")
	})
	t.Run("the job is corrected first", func(t *testing.T) {
		s := begin(t, original, &eventv1.SettledJob{})
		s.write(actors.JobAddress(original), verdict("right", 5))
		s.write(p, correction("", "right"))
		s.want("0/0")
	})
	t.Run("the recomputation of a reused verdict is wrong", func(t *testing.T) {
		s := begin(t, "earlier", &eventv1.SettledJob{Reused: "earlier"})
		s.write(s.compute("again", nil, "c", "d"), verdict("second", 5, 0, 1))
		s.write(p, correction("again", "second"))
		s.want("2/10 c=5 d=5")
		s.write(p, correction("again", "first"))
		s.want("2/18 a=9 b=9")
	})
	t.Run("only the first wrong segment is removed", func(t *testing.T) {
		s := newScene(t)
		chain := func(id, first, second string) {
			s.write(s.compute(id+"0", nil, first), verdict("state of "+id, 1, 0))
			s.write(s.compute(id+"1", nil, second), verdict("end of "+id, 2, 0))
			s.write(s.compute(id, &eventv1.JobSpec{SegmentFuel: 1}), &eventv1.SegmentsRecorded{Segments: []*eventv1.Segment{
				{Job: id + "0", Output: blob("state of " + id)}, {Job: id + "1", Output: blob("end of " + id), Result: blob(id)},
			}}, &eventv1.TaskVerified{Output: blob(id), Fuel: 3, Segmented: true})
		}
		s.write(p, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Sample: new(eventv1.SampleSpec)}})
		chain(original, "a", "b")
		s.want("2/3 a=1 b=2")
		chain("again", "c", "d")
		s.write(p, correction("again", "again"))
		s.want("3/5 b=2 c=1 d=2")
		s.write(actors.JobAddress("again0"), verdict("state of "+original, 1))
		s.write(p, correction("again", original))
		s.want("3/5 a=1 b=2 d=2")
	})
	t.Run("only the fuel was wrong", func(t *testing.T) {
		s := begin(t, original, &eventv1.SettledJob{})
		s.write(s.compute("again", nil, "c", "d"), verdict("first", 5, 0, 1))
		s.write(p, &eventv1.RecomputationEnded{Jobs: []*eventv1.SettledJob{{Job: "again", Output: blob("first")}}})
		s.want("2/10 c=5 d=5")
	})
	t.Run("a rewind has changed the input", func(t *testing.T) {
		s := begin(t, original, &eventv1.SettledJob{})
		s.write(s.compute("rewound", &eventv1.JobSpec{Input: blob("new")}, "c", "d"), verdict("wrong", 5, 0, 1))
		s.write(p, correction("rewound", "right"))
		s.want("2/18 a=9 b=9")
	})
}

func TestNamesAndBans(t *testing.T) {
	s := newScene(t)
	s.write(s.compute("job", nil, "a", "b", "nameless"), verdict("x", 5, 0, 1, 2))
	s.want("3/15 a=5 b=5")
	s.name("a", "")
	s.name("nameless", "\u202eb")
	s.want("3/15 b=5")
	s.write(actors.WorkerAddress(hash("b")), &eventv1.WorkerBanned{})
	s.want("2/10")
	s.write(actors.WorkerAddress(hash("b")), &eventv1.WorkerReinstated{})
	s.name("a", "b")
	if rows := s.board().Leaders; len(rows) != 2 || rows[0].Tag == rows[1].Tag {
		t.Errorf("two workers with one name have the rows %+v", rows)
	}
}

func TestHiddenNameKeepsItsWork(t *testing.T) {
	s := newScene(t)
	s.write(actors.WorkerAddress(hash("a")), &eventv1.WorkerNameModerated{Hidden: true})
	s.write(s.compute("job", nil, "a", "b"), verdict("x", 5, 0, 1))
	s.want("2/10 b=5")
	s.name("a", "another")
	s.want("2/10 b=5")
	s.write(actors.WorkerAddress(hash("a")), &eventv1.WorkerNameModerated{})
	s.write(actors.WorkerAddress(hash("b")), &eventv1.WorkerNameModerated{Hidden: true})
	s.want("2/10 another=5")
}

func TestDescribeName(t *testing.T) {
	for name, want := range map[string]string{
		"":             "",
		"علی\u200cرضا": "\"علی\u200cرضا\"",
		"a\u202eb":     `"a\u202eb"`,
		`a" (hidden)`:  `"a\" (hidden)"`,
	} {
		if got := DescribeName(name, false); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestLeaderboardIsBounded(t *testing.T) {
	s := newScene(t)
	for i := range uint64(MaxLeaders + 5) {
		worker := fmt.Sprint(i)
		s.name(worker, worker)
		s.write(s.compute(worker, nil, worker), verdict("x", i, 0))
	}
	b := s.board()
	if last := b.Row(hash("0")); len(b.Leaders) != MaxLeaders || b.Leaders[0].Name != "104" || last.Rank != 105 {
		t.Errorf("got %d leaders, from %+v; the last worker has %+v", len(b.Leaders), b.Leaders[0], last)
	}
}

func TestDroppedWorkIsForgottenButStaysCounted(t *testing.T) {
	s := newScene(t)
	p := actors.PipelineAddress("p")
	original := pipeline.ChunkJobID(p.ID, true, 0, 0)
	s.write(p, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Sample: new(eventv1.SampleSpec)}})
	s.write(s.compute(original, nil, "a", "b"), verdict("wrong", 9, 0, 1))
	s.write(s.compute("other", nil, "c", "d"), verdict("right", 5, 0, 1))
	s.write(p, &eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Output: blob("right"), Corrected: true}}})
	s.write(actors.HorizonAddress, &eventv1.HorizonMoved{Jobs: []string{original, "other"}, Streams: []string{p.Stream()}})
	s.want("2/10 c=5 d=5")

	x, err := Open(t.Context(), "", s.log, slog.Default())
	s.must(err)
	var kept []int
	for r, err := range s.log.ReadAll(t.Context(), 0, x.Filter()) {
		s.must(err)
		s.must(x.Apply(t.Context(), []events.Record{r}, r.Pos))
		kept = append(kept, len(x.state.Revoked)+x.pipelines.Len())
	}
	if last := kept[len(kept)-2:]; !slices.Equal(last, []int{2, 0}) {
		t.Errorf("the entries before and after the drop are %v, want 2 and 0", last)
	}
}
