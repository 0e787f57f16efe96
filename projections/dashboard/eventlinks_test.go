package dashboard

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// nearbyRecords returns the records that the event page would search: the record's own stream and
// its related streams.
func nearbyRecords(w *simulator, of decodedRecord, pipeline string) []decodedRecord {
	all := w.records(of.Stream)
	for _, s := range relatedStreams(of, pipeline) {
		all = append(all, w.records(s)...)
	}
	return all
}

func findRecord(t *testing.T, all []decodedRecord, typ string, n int) decodedRecord {
	t.Helper()
	for _, d := range all {
		if d.Type == typ {
			if n == 0 {
				return d
			}
			n--
		}
	}
	t.Fatalf("no %s", typ)
	return decodedRecord{}
}

// describeRelated formats each record as its type and relation.
func describeRelated(all []relatedRecord) []string {
	var s []string
	for _, r := range all {
		s = append(s, r.Type+": "+r.Relation)
	}
	return s
}

// The causes of a verdict lead through the result, the acknowledgement and the dispatch to the
// submission.
func TestCausesLeadFromVerdictToSubmission(t *testing.T) {
	t.Parallel()
	w := newSimulator(t)
	id := w.submit(nil)
	w.runAllTasks()
	at := findRecord(t, w.records(actors.JobAddress(id).Stream()), "TaskVerified", 0)
	var chain []string
	for range 10 {
		causes, _ := findRelated(at, nearbyRecords(w, at, ""))
		if len(causes) == 0 {
			break
		}
		at = causes[0].decodedRecord
		chain = append(chain, at.Type)
	}
	want := []string{"ResultReturned", "TaskAcked", "AssignmentDispatched", "JobSubmitted"}
	if !slices.Equal(chain, want) {
		t.Errorf("chain of causes: %v, want %v", chain, want)
	}
}

// This test checks the effects of a submission, a lost attempt, a disagreement and a result.
func TestEffectsOfADecision(t *testing.T) {
	t.Parallel()
	w := newSimulator(t)
	w.isDishonest = func(worker int, _ actors.Task) bool { return worker == 1 }
	id := w.submit(nil)
	w.expire(w.removeTask(0))
	w.runAllTasks()
	stream := actors.JobAddress(id).Stream()
	submitted := findRecord(t, w.records(stream), "JobSubmitted", 0)
	_, effects := findRelated(submitted, nearbyRecords(w, submitted, ""))
	if got := describeRelated(effects); len(got) != 2 || effects[0].Type != "AssignmentDispatched" || effects[1].Type != "AssignmentDispatched" {
		t.Errorf("the submission led to %v", got)
	}
	stripped := findRecord(t, w.records("assignment-"+id), "AssignmentStripped", 0)
	_, effects = findRelated(stripped, nearbyRecords(w, stripped, ""))
	if got := describeRelated(effects); len(got) != 1 || got[0] != "AssignmentDispatched: freed the slot, for which the dispatcher then chose another worker" {
		t.Errorf("the loss led to %v", got)
	}
	wave := findRecord(t, w.records(stream), "WaveOpened", 0)
	causes, effects := findRelated(wave, nearbyRecords(w, wave, ""))
	if len(effects) == 0 || effects[0].Type != "AssignmentDispatched" {
		t.Errorf("the second wave led to %v", describeRelated(effects))
	}
	if len(causes) != 0 { // the slot whose result caused the wave is not one of the wave's own slots
		for _, c := range causes {
			if c.Pos >= wave.Pos {
				t.Errorf("cause %v is logged after its effect", c.Type)
			}
		}
	}
	returned := findRecord(t, w.records("assignment-"+id), "ResultReturned", 0)
	_, effects = findRelated(returned, nearbyRecords(w, returned, ""))
	if got := describeRelated(effects); !slices.Contains(got, "ReplicaReturned: caused by a command from this decision") {
		t.Errorf("the result led to %v", got)
	}
}

// The submission and settlement of a chunk are linked although no command ID connects them.
func TestPipelineAndItsJobs(t *testing.T) {
	t.Parallel()
	w := newSimulator(t)
	id := w.pipeline("numbers", [][]byte{{1}, {2}, {3}}, nil)
	w.runAllTasks()
	stream := actors.PipelineAddress(id).Stream()
	started := findRecord(t, w.records(stream), "StageStarted", 0)
	_, effects := findRelated(started, nearbyRecords(w, started, ""))
	if len(effects) != 3 || effects[0].Type != "JobSubmitted" {
		t.Errorf("the stage led to %v", describeRelated(effects))
	}
	settled := findRecord(t, w.records(stream), "JobsSettled", 0)
	causes, _ := findRelated(settled, nearbyRecords(w, settled, ""))
	if got := describeRelated(causes); len(got) != 1 || got[0] != "TaskVerified: settled the chunk" {
		t.Errorf("the settlement follows from %v", got)
	}
	verified := findRecord(t, w.records(actors.JobAddress(chunkJob(id, 0, 1)).Stream()), "TaskVerified", 0)
	_, effects = findRelated(verified, nearbyRecords(w, verified, id))
	if got := describeRelated(effects); len(got) != 1 || got[0] != "JobsSettled: settled the chunk" {
		t.Errorf("the verdict led to %v", got)
	}
}

// A record that cannot be decoded has no inferred causes or effects, and causes no panic.
func TestLinksOfDamagedRecords(t *testing.T) {
	t.Parallel()
	w := newSimulator(t)
	w.submit(nil)
	w.runAllTasks()
	all := w.records("")
	broken := decodeRecord(events.Record{
		Draft:  events.Draft{ID: events.ID{1}, Type: "TaskVerified", Data: protowire.AppendTag(nil, 1, 7), Meta: []byte{0xff}},
		Stream: "assignment--", Pos: 1 << 40,
	})
	if causes, effects := findRelated(broken, all); len(causes)+len(effects) > 0 {
		t.Errorf("an undecodable record has related records: %v %v", describeRelated(causes), describeRelated(effects))
	}
	if streams := relatedStreams(broken, ""); len(streams) > 1 {
		t.Errorf("related streams of an undecodable record: %v", streams)
	}
	for _, d := range all {
		findRelated(d, append(slices.Clone(all), broken))
	}
}

// FuzzRelatedStreams checks that any record yields a bounded number of related streams.
func FuzzRelatedStreams(f *testing.F) {
	f.Add("job-x", "TaskVerified", []byte{0x1a, 2, 1, 2})
	f.Add("pipeline-x", "JobsSettled", []byte{8, 1})
	f.Add("assignment-x-4294967295", "JobSubmitted", []byte{24, 255, 255, 255, 255, 15})
	f.Fuzz(func(t *testing.T, stream, typ string, data []byte) {
		d := decodeRecord(events.Record{Draft: events.Draft{Type: typ, Data: data}, Stream: stream})
		if n := len(relatedStreams(d, "p")); n > maxRelatedSlots+1 {
			t.Fatalf("%d streams", n)
		}
		describeFact(orEmpty(d.Fact))
		findRelated(d, []decodedRecord{d})
	})
}

func orEmpty(f events.Fact) events.Fact {
	if f == nil {
		return &eventv1.ShardTaken{}
	}
	return f
}
