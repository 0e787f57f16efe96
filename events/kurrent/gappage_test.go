package kurrent

import (
	"bytes"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

func FuzzParseGaps(f *testing.F) {
	page := appendGap(nil, &storedGap{number: 1, Gap: events.Gap{After: 3, Last: 5, Time: time.UnixMicro(7), Data: []byte("a")}})
	f.Add(page)
	f.Add(appendGap(page, &storedGap{number: 2, Gap: events.Gap{After: 5, Last: 9, Time: time.UnixMicro(8)}}))
	f.Add(page[:len(page)-1])
	f.Fuzz(func(t *testing.T, page []byte) {
		gaps, ok := parseGaps(page)
		if !ok {
			return
		}
		var again []byte
		for i := range gaps {
			again = appendGap(again, &gaps[i])
		}
		if !bytes.Equal(again, page) {
			t.Errorf("%x is encoded as %x", page, again)
		}
	})
}
