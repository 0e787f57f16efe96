package history

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// entry is one record of a test log. The epoch is that of its writer.
type entry struct {
	stream string
	epoch  uint64
	fact   events.Fact
}

// These constants name the streams of the test job, its slots and its shard.
const (
	aJob  = "job-7k57qypgyt61hfy8e7t29jg000"
	slot0 = "assignment-7k57qypgyt61hfy8e7t29jg000-0"
	slot1 = "assignment-7k57qypgyt61hfy8e7t29jg000-1"
	shard = "shard-41"
)

func submitted() entry { return entry{aJob, 1, &eventv1.JobSubmitted{}} }

func dispatched(slot string, attempt uint32) entry {
	return entry{slot, 1, &eventv1.AssignmentDispatched{Attempt: attempt, Token: uint64(attempt)}}
}

func stripped(slot string, attempt uint32) entry {
	return entry{slot, 1, &eventv1.AssignmentStripped{Attempt: attempt}}
}

func returned(slot string, attempt uint32) entry {
	return entry{slot, 1, &eventv1.ResultReturned{Attempt: attempt}}
}

func counted(slot uint32, worker string) entry {
	return entry{aJob, 1, &eventv1.ReplicaReturned{Slot: slot, Worker: []byte(worker)}}
}

func verified(agreeing ...uint32) entry {
	return entry{aJob, 1, &eventv1.TaskVerified{Agreeing: agreeing}}
}
func taken(node string) entry { return entry{shard, 0, &eventv1.ShardTaken{Node: node}} }

// clustered returns the record that marks a log as shared by a cluster.
func clustered() entry { return entry{"cluster-members", 0, &eventv1.MemberJoined{}} }

// violations passes log to c and returns each fault as "RULE at INDEX".
func violations(t *testing.T, c *Checker, log []entry) (broken []string) {
	t.Helper()
	revs := map[string]uint64{}
	for i, l := range log {
		drafts, err := events.Encode(events.Origin{
			ID: events.NewCommandID(fmt.Append(nil, i)), Command: &eventv1.Command{AtUs: 1}, Node: "n", Epoch: l.epoch, Rules: 1,
		}, []events.Fact{l.fact})
		if err != nil {
			t.Fatal(err)
		}
		r := events.Record{Draft: drafts[0], Stream: l.stream, Rev: revs[l.stream], Pos: events.Position(i + 1)}
		revs[l.stream]++
		for _, f := range c.Take(&r) {
			broken = append(broken, fmt.Sprintf("%s at %d", f.Rule, i))
			t.Logf("%d: %s: %s", i, f.Rule, f.Detail)
		}
	}
	return broken
}

func TestRules(t *testing.T) {
	dead := entry{aJob, 1, &eventv1.JobDeadLettered{}}
	requeued := entry{aJob, 1, &eventv1.JobRequeued{Round: 2}}
	discarded := entry{aJob, 1, &eventv1.JobDiscarded{}}
	cancelled := entry{aJob, 1, &eventv1.JobCancelled{}}
	whole := []entry{
		taken("anna"), submitted(), dispatched(slot0, 1), dispatched(slot1, 1), stripped(slot0, 1), dispatched(slot0, 2),
		returned(slot1, 1), counted(1, "w"), returned(slot0, 2), counted(0, "x"), verified(0, 1),
	}
	for name, c := range map[string]struct {
		log  []entry
		want []string
	}{
		"a job that is verified":                 {whole, nil},
		"a dead letter requeued, then discarded": {[]entry{submitted(), dead, requeued, dead, discarded}, nil},

		"verified twice":                 {append(slices.Clone(whole), verified(0, 1)), []string{"one_end at 11"}},
		"verified and cancelled":         {[]entry{submitted(), verified(), cancelled}, []string{"one_end at 2"}},
		"verified and a dead letter":     {[]entry{submitted(), verified(), dead}, []string{"one_end at 2"}},
		"a dead letter that is verified": {[]entry{submitted(), dead, verified()}, []string{"one_end at 2"}},
		"discarded twice":                {[]entry{submitted(), dead, discarded, discarded}, []string{"one_end at 3"}},
		"requeued though verified":       {[]entry{submitted(), verified(), requeued}, []string{"one_end at 2"}},
		"verified without a submission":  {[]entry{verified()}, []string{"one_end at 0"}},
		"accepted twice":                 {[]entry{submitted(), submitted()}, []string{"one_end at 1"}},

		"a slot held by two workers":     {[]entry{submitted(), dispatched(slot0, 1), dispatched(slot0, 2)}, []string{"one_token at 2"}},
		"a result of an earlier attempt": {[]entry{submitted(), dispatched(slot0, 1), stripped(slot0, 1), dispatched(slot0, 2), returned(slot0, 1)}, []string{"one_token at 4"}},
		"a result of a revoked attempt":  {[]entry{submitted(), dispatched(slot0, 1), stripped(slot0, 1), returned(slot0, 1)}, []string{"one_token at 3"}},
		"dispatched after its result": {
			[]entry{submitted(), dispatched(slot0, 1), returned(slot0, 1), counted(0, "w"), dispatched(slot0, 2)},
			[]string{"one_token at 4"},
		},

		"a result that counts twice":       {[]entry{submitted(), counted(0, "w"), counted(0, "w")}, []string{"paid_once at 2"}},
		"a slot that is paid twice":        {[]entry{submitted(), counted(0, "w"), verified(0, 0)}, []string{"paid_once at 2"}},
		"a worker paid for two slots":      {[]entry{submitted(), counted(0, "w"), counted(1, "w"), verified(0, 1)}, []string{"paid_once at 3"}},
		"a worker with one slot per round": {[]entry{submitted(), counted(0, "w"), dead, requeued, counted(2, "w"), verified(2)}, nil},

		"a late write":                  {[]entry{clustered(), taken("anna"), submitted(), taken("bert"), verified()}, []string{"one_owner at 4"}},
		"a late write of a slot":        {[]entry{clustered(), taken("anna"), submitted(), taken("anna"), dispatched(slot0, 1)}, []string{"one_owner at 4"}},
		"a late write before fencing":   {[]entry{taken("anna"), submitted(), taken("bert"), verified()}, nil},
		"another shard that was taken":  {[]entry{clustered(), taken("anna"), submitted(), {"shard-42", 0, &eventv1.ShardTaken{Node: "bert"}}, verified()}, nil},
		"invalid shard IDs are ignored": {[]entry{{"shard-256", 0, &eventv1.ShardTaken{}}, {"shard-x", 0, &eventv1.ShardTaken{}}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if got := violations(t, New(), c.log); !slices.Equal(got, c.want) {
				t.Errorf("violations are %q, want %q", got, c.want)
			}
		})
	}
}

func TestOneWorkerInTwoSlotsIsExplainedOnlyByALateDispatch(t *testing.T) {
	onTime := []entry{clustered(), taken("anna"), submitted(), dispatched(slot0, 1), taken("bert")}
	late := []entry{clustered(), taken("anna"), submitted(), taken("bert"), dispatched(slot0, 1)}
	end := []entry{counted(0, "w"), counted(1, "w"), counted(2, "v"), verified(0, 1, 2)}
	for _, c := range []struct {
		begin []entry
		want  []string
	}{{onTime, []string{"paid_once at 8"}}, {late, nil}} {
		checker := New()
		checker.Unfenced = true
		if got := violations(t, checker, slices.Concat(c.begin, end)); !slices.Equal(got, c.want) {
			t.Errorf("violations are %q, want %q", got, c.want)
		}
	}
}

func TestCounts(t *testing.T) {
	c := New()
	c.Unfenced = true
	if broken := violations(t, c, []entry{
		clustered(), taken("anna"), submitted(), dispatched(slot0, 1),
		{"job-a", 0, &eventv1.JobSubmitted{}},
		{"job-a", 0, &eventv1.JobDeadLettered{}},
		{"job-b", 0, &eventv1.JobSubmitted{}},
		{"job-b", 0, &eventv1.TaskVerified{}},
		taken("bert"), dispatched(slot1, 1),
	}); broken != nil {
		t.Errorf("unexpected violations: %q", broken)
	}
	if want := (Counts{Jobs: 3, Ended: 1, Dead: 1, Open: 1, Live: 2, Takeovers: 1, LateWrites: 1}); c.Counts() != want {
		t.Errorf("%+v, want %+v", c.Counts(), want)
	}
}

// Memory use depends on the unfinished jobs, not on the length of the log.
func TestFinishedJobsAreReleased(t *testing.T) {
	c := New()
	for i := range 1000 {
		id := fmt.Sprint(i)
		violations(t, c, []entry{
			{"job-" + id, 0, &eventv1.JobSubmitted{}},
			{"assignment-" + id + "-0", 0, &eventv1.AssignmentDispatched{Attempt: 1}},
			{"assignment-" + id + "-0", 0, &eventv1.AssignmentCancelled{}},
			{"job-" + id, 0, &eventv1.JobCancelled{}},
		})
	}
	if len(c.jobs)+len(c.live) != 0 {
		t.Errorf("%d jobs and %d slots are still in memory", len(c.jobs), len(c.live))
	}
}

// The expected shards are those that a real orchestrator used for these streams.
func TestShards(t *testing.T) {
	for stream, want := range map[string]int{
		aJob: 41, slot0: 41, "assignment-fab0vtkrr22nf6ngbxz00d0000-2": 102,
		"worker-c1b0b621665b559d0311944e5a01606049bed9c422a12dc8561e792b40dfaea6": 81,
	} {
		entityType, id, _ := strings.Cut(stream, "-")
		if got := shardOf(entityType, id); got != want {
			t.Errorf("%s: shard %d, want %d", stream, got, want)
		}
	}
}

// Take must not panic on any record.
func FuzzTake(f *testing.F) {
	f.Add("job-a", "TaskVerified", []byte{0x22, 2, 0, 0}, []byte{0x30, 3})
	f.Add("shard-1", "ShardTaken", []byte{0x0a, 1, 'n'}, []byte{})
	f.Add("assignment-a-1", "AssignmentDispatched", []byte{8, 1}, []byte{0x30})
	f.Fuzz(func(_ *testing.T, stream, kind string, data, meta []byte) {
		c := New()
		for rev := range uint64(3) {
			c.Take(&events.Record{Draft: events.Draft{Type: kind, Data: data, Meta: meta}, Stream: stream, Rev: rev})
		}
		c.Counts()
	})
}
