package audit_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/audit/audittest"
)

type damagedStore struct{}

func (damagedStore) Get(context.Context, [32]byte) ([]byte, error) { return nil, events.ErrCorruptBlob }

func TestReplayListsEachDamagedBlobOnce(t *testing.T) {
	w := audittest.New(t)
	for range 3 {
		w.Submit(true)
		w.Work()
	}
	r := replay(t, w.Log, audit.Options{Blobs: damagedStore{}, MaxFound: 1})
	if len(w.Blobs) < 3 || r.Divergences != uint64(len(w.Blobs)) {
		t.Errorf("%d divergences for %d blobs", r.Divergences, len(w.Blobs))
	}
	for sum := range w.Blobs {
		if n := strings.Count(fmt.Sprint(r.Found), fmt.Sprintf("%x does not match", sum)); n != 1 {
			t.Errorf("%x is listed %d times", sum, n)
		}
	}
}
