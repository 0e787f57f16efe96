package settle

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func FuzzParseDropped(f *testing.F) {
	key := make([]byte, len(resultKey{}))
	for _, results := range []*eventv1.DroppedResults{
		nil,
		{},
		{Count: 2, FirstKey: key, LastKey: key},
		{Count: 2, FirstKey: key},
		{Count: 1 << 60, FirstKey: key, LastKey: key},
	} {
		data, err := proto.Marshal(&eventv1.HistoryGap{Heights: []byte{1}, Results: results})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		gap, err := ParseDropped(data)
		switch {
		case errors.Is(err, events.ErrCorrupt):
		case err != nil || gap == nil:
			t.Fatalf("got %v, %v", gap, err)
		case gap.Count > maxSubtreeLeaves*uint64(len(data)):
			t.Fatalf("%d bytes stand for %d results", len(data), gap.Count)
		case gap.Count > 0 && (len(gap.FirstKey) != len(key) || len(gap.LastKey) != len(key)):
			t.Fatalf("a key is malformed: %v", gap)
		}
	})
}
