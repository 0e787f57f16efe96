package worker

import (
	"reflect"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestSnapshotCoversEveryField fails if a field is added to the state but not to the snapshot.
func TestSnapshotCoversEveryField(t *testing.T) {
	var s State
	n := uint64(0)
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		v = reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem() // This makes unexported fields settable.
		switch n++; v.Kind() {
		case reflect.Struct:
			for _, field := range v.Fields() {
				fill(field)
			}
		case reflect.Array:
			for i := range v.Len() {
				fill(v.Index(i))
			}
		case reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
		case reflect.Slice:
			v.SetBytes([]byte{byte(n)})
		case reflect.String:
			v.SetString(string(rune('a' + n)))
		case reflect.Bool:
			v.SetBool(true)
		default:
			v.Set(reflect.ValueOf(n).Convert(v.Type()))
		}
	}
	fill(reflect.ValueOf(&s).Elem())
	s.Speed.Next, s.Speed.Count, s.sinceSnapshot = 0, driftWindow, 0
	if got := restore(s.ID, s.snapshot()); !reflect.DeepEqual(got, s) {
		t.Errorf("restored\n%+v\nwant\n%+v", got, s)
	}
}

func TestSnapshotKeepsTheOrderOfSpeeds(t *testing.T) {
	var s State
	for rate := range uint64(driftWindow + 5) {
		s.Speed = s.Speed.add(rate)
		got := restore("", s.snapshot()).Speed
		if got.Count != s.Speed.Count || got.last(0) != rate || got.last(got.Count-1) != s.Speed.last(got.Count-1) {
			t.Fatalf("restored %+v from %+v", got, s.Speed)
		}
	}
}

func TestSnapshotsAreTakenOnlyUnderRulesThatHaveThem(t *testing.T) {
	for rules, want := range map[uint32][]int{3: nil, actors.Rules: {SnapshotInterval, 2*SnapshotInterval + 1}} {
		e := EntityType.Open("")
		facts := []events.Fact{&eventv1.WorkerRegistered{Key: []byte{1}}}
		var snapshots []int // their revisions
		for rev := 0; rev < 3*SnapshotInterval; {
			for _, f := range facts {
				if _, ok := f.(*eventv1.WorkerSnapshotTaken); ok {
					snapshots = append(snapshots, rev)
				}
				if err := e.Evolve(f); err != nil {
					t.Fatal(err)
				}
				rev++
			}
			d, err := e.Decide(rules, &eventv1.Command{AtUs: 1, Kind: &eventv1.Command_RecordWork{
				RecordWork: &eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 1}},
			}})
			if err != nil {
				t.Fatal(err)
			}
			facts = d.Facts
		}
		if !slices.Equal(snapshots, want) {
			t.Errorf("rules %d: snapshots at revisions %v, want %v", rules, snapshots, want)
		}
	}
}
