package projections

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events"
)

type recordList []events.Record

func (l recordList) ReadAll(_ context.Context, _ events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for _, r := range l {
			if f.Match(r.Stream, r.Type) && !yield(r, nil) {
				return
			}
		}
	}
}

func recordOf(stream, eventType, data string) events.Record {
	return events.Record{Stream: stream, Draft: events.Draft{Type: eventType, Data: []byte(data)}}
}

func (l recordList) survey(t *testing.T) (s Survey, own int) {
	for range OwnRecords(s.Read(t.Context(), l, 0, events.Filter{})) {
		own++
	}
	return s, own
}

func TestSurveyListsTheLimitsInForce(t *testing.T) {
	s, own := recordList{
		recordOf("shard-1", "ShardTaken", ""),
		recordOf("$$shard-1", "$metadata", `{"$maxAge":60}`),
		recordOf("$$shard-1", "$metadata", `{"$acl":{}}`),
		recordOf("$$shard-2", "$metadata", `{"$maxCount":1}`),
		recordOf("$$shard-2", "$metadata", `{"$tb":3,"$maxCount":"many","$maxAge":9}`),
		recordOf("$$shard-3", "$metadata", `{"$tb":9223372036854775807}`),
		recordOf("shard-4", "$streamDeleted", ""),
		recordOf("$$shard-5", "$metadata", `{"$tb":0}`),
		recordOf("$$$scavenges", "$metadata", `{"$maxAge":60}`),
		recordOf("$$$shardy-packs", "$metadata", `{"$maxCount":5}`),
		recordOf("job-42", "JobSubmitted", "{}"),
	}.survey(t)
	want := []Limit{{"shard-2", "$maxAge=9, $tb=3"}, {"shard-3", "deleted"}, {"shard-4", "deleted"}, {"$shardy-packs", "$maxCount=5"}}
	if !slices.Equal(s.Retention.Limits, want) || own != 1 || s.Foreign != (Foreign{1, 1}) || s.Trimmed {
		t.Errorf("got %+v and %d own records", s, own)
	}
	if s, _ := (recordList{recordOf("$$job-42", "$metadata", `{"$maxCount":1}`)}).survey(t); !s.Trimmed || len(s.Retention.Limits) > 0 {
		t.Errorf("a limit on a foreign stream: got %+v", s)
	}
}

func TestSurveyHasBoundedMemory(t *testing.T) {
	var l recordList
	const streams = maxSurveyed + 500
	for i := range 2 * streams {
		r := recordOf(fmt.Sprint("sensor-", i%streams), "Reading", "")
		r.Rev = uint64(i / streams)
		l = append(l, r)
	}
	for i := range 150 {
		l = append(l, recordOf(fmt.Sprint("$$shard-", i), "$metadata", `{"$maxCount":1}`))
	}
	s, _ := l.survey(t)
	if s.Foreign != (Foreign{streams, 2 * streams}) || len(s.seen) > maxSurveyed || len(s.Retention.Limits) != maxLimits {
		t.Errorf("got %+v with %d names and %d limits", s.Foreign, len(s.seen), len(s.Retention.Limits))
	}
	if w := s.Retention.Warnings(); len(w) != maxWarnings+1 || w[maxWarnings] != "140 further limits set on other streams of Shardy" {
		t.Errorf("got the warnings %q", w)
	}
}

func FuzzLimitOf(f *testing.F) {
	f.Add(`{"$maxAge":60,"$tb":1e3}`)
	f.Fuzz(func(t *testing.T, data string) {
		r := recordOf("$$shard-1", "$metadata", data)
		if l, ok := limitOf(&r); !ok || l.Stream != "shard-1" || len(l.Setting) > 100 {
			t.Errorf("got %+v, %v", l, ok)
		}
	})
}
