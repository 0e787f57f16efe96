package host

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// An actor that one shard has freed is reused for another shard only after that shard has been
// taken, so every fact carries its shard's current epoch.
func TestShardsOfOneParentKeepTheirEpochs(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	const starts, jobs = 3, 80
	var f *fixture
	for start := range starts { // Each start takes some of the shards.
		f = newFixture(t, log, func(c *Config) { c.Shards = DefaultShards })
		f.onDeliver = func(task actors.Task) { f.finish(task, "right") }
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		for i := range jobs {
			f.submit(start*jobs + i)
			<-f.decided
		}
		f.close()
	}
	epochs, again := map[string]uint64{}, false
	for r, err := range log.ReadAll(t.Context(), 0, events.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		entityType, id, _ := strings.Cut(r.Stream, "-")
		if entityType == actors.ShardType {
			epochs[id], again = r.Rev+1, again || r.Rev > 0
			continue
		}
		want := epochs[f.host.shardOf(actors.Address{Room: entityType, ID: id}).id()]
		if e, err := events.DecodeEnvelope(r); err != nil || want == 0 || e.Epoch != want {
			t.Fatalf("%s has epoch %d, its shard %d: %v", r.Stream, e.GetEpoch(), want, err)
		}
	}
	if !again {
		t.Error("no shard was taken twice")
	}
}

func TestShardsOfOneParentAreCountedSeparately(t *testing.T) {
	t.Parallel()
	log := newManualSyncLog()
	f := newFixture(t, log, func(c *Config) { c.Shards = DefaultShards })
	defer f.close()
	want := map[int]int{}
	for i := range 40 {
		id, cmd := submission(i)
		f.host.Tell(actors.JobAddress(id), cmd, nil)
		want[f.host.shardOf(actors.JobAddress(id)).index]++
	}
	for i, st := range f.host.Shards() {
		if st.Shard != i || st.Entities != want[i] {
			t.Errorf("shard %d: %+v, want %d entities", i, st, want[i])
		}
	}
}
