package openwork

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func export(t *testing.T, w *Work) []byte {
	t.Helper()
	exported, err := w.Export()
	if err != nil {
		t.Fatal(err)
	}
	return exported
}

// A projection that imports a state, then an older one, and then reads on, equals one that has read the whole log.
func TestImportEqualsReplay(t *testing.T) {
	seed := rand.Uint64()
	rng := rand.New(rand.NewPCG(seed, 1))
	l := memlog.New()
	full, lean := openWork(t, "", l, Options{}), openWork(t, "", l, Options{})
	writeRandomHistory(t, l, rng, 200)
	catchUp(t, full, l)
	catchUp(t, lean, l)
	older := export(t, full)
	writeRandomHistory(t, l, rng, 200)
	catchUp(t, full, l)
	for _, exported := range [][]byte{export(t, full), older} {
		if err := lean.Import(t.Context(), exported); err != nil {
			t.Fatal(err)
		}
		requireEqual(t, seed, "imported and exported", dump(t, lean), dump(t, full))
	}
	writeRandomHistory(t, l, rng, 200)
	catchUp(t, full, l)
	catchUp(t, lean, l)
	requireEqual(t, seed, "continued and replayed", dump(t, lean), dump(t, full))
}

func TestImportRefusesDamagedAndForeignStates(t *testing.T) {
	l, other := memlog.New(), memlog.New()
	write(t, l, "job-a", submitted("", ""))
	write(t, other, "job-b", submitted("", ""))
	write(t, other, "job-c", submitted("", ""))
	lean, full, foreign := openWork(t, "", l, Options{}), openWork(t, "", l, Options{}), openWork(t, "", other, Options{})
	catchUp(t, lean, l)
	write(t, l, "job-d", submitted("", ""))
	catchUp(t, full, l)
	catchUp(t, foreign, other)
	whole := export(t, full)
	for name, exported := range map[string][]byte{"empty": nil, "cut": whole[:len(whole)-1], "foreign": export(t, foreign)} {
		if err := lean.Import(t.Context(), exported); err == nil || !slices.Equal(lean.OpenJobs(), []string{"a"}) {
			t.Errorf("%s: got %v, and the open jobs are %q", name, err, lean.OpenJobs())
		}
	}
}

func TestGlobalTracksWorkersModulesAndPoolsButNoJobs(t *testing.T) {
	l := memlog.New()
	writeAll := func(n byte) {
		name := string('0' + n)
		write(t, l, "job-"+name, submitted("", ""), &eventv1.RefereeDecided{Caught: [][]byte{{0x10 + n}}})
		write(t, l, "worker-2"+name, &eventv1.WorkerBanned{})
		write(t, l, "worker-3"+name, &eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Contradicted: 1}})
		write(t, l, "module-"+name, &eventv1.ModuleAdmitted{Name: []byte{n}})
		write(t, l, "pool-"+name, &eventv1.PoolCreated{Name: name})
	}
	writeAll(1)
	write(t, l, "worker-40", &eventv1.WorkerBanned{})
	w := openWork(t, "", l, Options{})
	catchUp(t, w, l)
	g := w.Global()
	writeAll(2)
	write(t, l, "worker-40", &eventv1.WorkerReinstated{})
	catchUp(t, g, l)
	for worker, want := range map[byte]bool{0x11: true, 0x12: true, 0x21: true, 0x22: true, 0x31: true, 0x32: true, 0x40: false} {
		if got := g.Distrusted([]byte{worker}, 0); got != want {
			t.Errorf("worker %x: Distrusted = %v", worker, got)
		}
	}
	if g.Counts() != (Counts{Modules: 2}) || len(g.Pools()) != 2 {
		t.Errorf("the counts are %+v, and the pools %q", g.Counts(), g.Pools())
	}
}
