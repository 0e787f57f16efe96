package dashboard

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func admitted(original [32]byte, name []byte) *eventv1.Command {
	return &eventv1.Command{Kind: &eventv1.Command_AdmitModule{AdmitModule: &eventv1.AdmitModule{
		Original: original[:], Name: name, Rewriter: 1, Class: eventv1.ModuleClass_MODULE_CLASS_INTEGER, MemoryBytes: 1 << 16, Size: 900, CanaryFuel: 7,
	}}}
}

// A full ID or a unique prefix redirects to its item. An ambiguous prefix lists the matches.
func TestSearchFindsEveryKindOfID(t *testing.T) {
	t.Parallel()
	original := sha256.Sum256([]byte("the primes"))
	s := newFixture(t, func(d *Deps) {
		d.ModuleNames = map[[32]byte]string{original: "primes"}
		d.Access = tokens{"op": {Name: "op", Role: RoleOperator}, "ann": {Name: "ann", Role: RoleOperator, Tenants: []string{"other"}}}
	})
	s.addWorkers()
	w := s.sim
	module := bytes.Repeat([]byte{7}, 32) // the module of the simulator's jobs
	w.mustExecute(actors.Address{Room: actors.ModuleType, ID: hex.EncodeToString(original[:])}, admitted(original, module))
	id := w.submit(nil)
	pipe := w.pipeline("two", [][]byte{[]byte("a")}, nil)
	w.runAllTasks()
	s.waitForModel()
	s.login("op")
	first := w.records("job-" + id)[0]
	key := hex.EncodeToString(w.key(2))
	for typed, want := range map[string]string{
		id: linkJob(id), " " + strings.ToUpper(id[:24]) + " ": linkJob(id), pipe: linkPipeline(pipe),
		key: linkWorker(w.key(2)), key[:12]: linkWorker(w.key(2)),
		hex.EncodeToString(module): "/jobs?module=" + hex.EncodeToString(module), "primes": "/jobs?module=" + hex.EncodeToString(module),
		hex.EncodeToString(original[:8]): "/jobs?module=" + hex.EncodeToString(module),
		first.ID.String():                linkRecord(first.Stream, first.Rev), first.Stream + "/0": linkRecord(first.Stream, 0),
		first.Stream: linkStream(first.Stream),
	} {
		if a := s.get("/search?q=" + url.QueryEscape(typed)); a.path != want || a.status != http.StatusOK {
			t.Errorf("search for %q ended at %s (%d), want %s", typed, a.path, a.status, want)
		}
	}
	for range 90 { // enough jobs for two IDs to share their first character
		w.submit(nil)
	}
	s.waitForModel()
	s.expectPage("/search?q="+id[:1], "IDs that begin with "+id[:1], linkJob(id))
	s.expectPage("/search?q=zzzz", "No ID begins with zzzz")
	s.expectPage("/search?q="+url.QueryEscape(`"><script>`), "Invalid ID")
	s.expectPage("/search?q="+strings.Repeat("a", 500), "Invalid ID")
	s.expectPage("/search", "Search for any ID")
	refused := bytes.Repeat([]byte{3}, 32)
	w.mustExecute(actors.Address{Room: actors.ModuleType, ID: hex.EncodeToString(refused)}, &eventv1.Command{Kind: &eventv1.Command_RefuseModule{
		RefuseModule: &eventv1.RefuseModule{Original: refused, Code: "imports", Detail: "asks for a clock", Rewriter: 1},
	}})
	s.waitForModel()
	s.expectPage("/modules", "imports: asks for a clock", "primes")
	s.login("ann")
	expectAbsent(t, s.expectPage("/modules", "primes"), "asks for a clock")
	for _, typed := range []string{id, pipe, key, first.Stream, first.ID.String()} {
		if a := s.get("/search?q=" + typed); !strings.Contains(a.body, "No ID begins with") {
			t.Errorf("a client of another tenant finds %s at %s", typed, a.path)
		}
	}
	if events.CheckEntityID(id) != nil {
		t.Error("the fixture's job ID is invalid")
	}
}

func TestClientsSeeOnlyTheirTenantsModules(t *testing.T) {
	t.Parallel()
	own, foreign := bytes.Repeat([]byte{0xa7}, 32), bytes.Repeat([]byte{0xb9}, 32)
	s := newFixture(t, func(d *Deps) {
		d.Actions = &fakeActions{}
		d.Access = tokens{"op": {Name: "op", Role: RoleOperator}, "ann": {Name: "ann", Role: RoleOperator, Tenants: []string{"acme"}}}
		d.TenantModules = func(_ context.Context, tenants []string) (func([]byte) bool, error) {
			return func(name []byte) bool { return tenants[0] == "acme" && bytes.Equal(name, own) }, nil
		}
	})
	for _, name := range [][]byte{own, foreign} {
		original := sha256.Sum256(name)
		s.sim.mustExecute(actors.Address{Room: actors.ModuleType, ID: hex.EncodeToString(original[:])}, admitted(original, name))
	}
	s.waitForModel()
	s.login("op")
	s.expectPage("/modules", hex.EncodeToString(own), hex.EncodeToString(foreign))
	s.login("ann")
	for _, path := range []string{"/modules", "/submit"} {
		expectAbsent(t, s.expectPage(path, hex.EncodeToString(own)), hex.EncodeToString(foreign))
	}
	s.expectPage("/search?q=b9b9b9", "No ID begins with")
}

// Pages show a module's name if Deps.ModuleNames lists the hash of its uploaded bytes, and the
// module's hash otherwise.
func TestModulesHaveNames(t *testing.T) {
	t.Parallel()
	original, unknown := sha256.Sum256([]byte("the primes")), sha256.Sum256([]byte("somebody's"))
	s := newFixture(t, func(d *Deps) { d.ModuleNames = map[[32]byte]string{original: "primes"} })
	w := s.sim
	module, other := bytes.Repeat([]byte{7}, 32), bytes.Repeat([]byte{9}, 32)
	w.mustExecute(actors.Address{Room: actors.ModuleType, ID: hex.EncodeToString(original[:])}, admitted(original, module))
	w.mustExecute(actors.Address{Room: actors.ModuleType, ID: hex.EncodeToString(unknown[:])}, admitted(unknown, other))
	pipe := w.pipeline("two", [][]byte{[]byte("a")}, nil)
	w.runAllTasks()
	s.waitForModel()
	named := `href="/jobs?module=` + hex.EncodeToString(module) + `" title="` + hex.EncodeToString(module) + `"><bdi>primes</bdi>`
	s.expectPage(linkJob(chunkJob(pipe, 0, 0)), named)
	s.expectPage(linkPipeline(pipe), named)
	s.expectPage("/modules", named, `<bdi>`+shortKey(other)+`</bdi>`, "Admitted")
	s.expectPage("/jobs?module="+hex.EncodeToString(module), "module primes")
}

func TestSearchFindsBlocksAndTransactions(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, m, all := newLedgerFixture(t, nil)
	s.waitForModel()
	for _, typed := range []string{hex.EncodeToString(all.slash), hex.EncodeToString(all.slash[:9])} {
		if a := s.get("/search?q=" + typed); !strings.HasPrefix(a.path, linkTransactions()+"/"+hex.EncodeToString(all.slash)) || a.status != http.StatusOK {
			t.Errorf("search for %s ended at %s (%d)", typed, a.path, a.status)
		}
	}
	s.expectPage("/search?q=2", `href="`+linkBlock(2)+`"`)
	b, err := m.GetBlock(t.Context(), &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: 2}})
	if err != nil {
		t.Fatal(err)
	}
	if a := s.get("/search?q=" + hex.EncodeToString(b.GetHash())); a.path != linkBlock(2) {
		t.Errorf("search for a block hash ended at %s", a.path)
	}
}

func TestPositionsMayBeByteOffsets(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) { d.Log = eventstest.Offsets{Log: d.Log.(events.Log)} })
	s.addWorkers()
	r := s.sim.records("job-" + s.sim.submit(nil))[0]
	at := uint64(r.Pos) * eventstest.RecordSize
	s.expectPage(fmt.Sprint("/search?q=", at), linkStream(r.Stream))
	for _, number := range []uint64{at - 1, at + 1, at * 1000} {
		s.expectPage(fmt.Sprint("/search?q=", number), "No ID begins with")
	}
	for _, order := range []string{"", "oldest"} {
		s.expectPage(fmt.Sprint("/events?order=", order, "&after=", at))
		if a := s.get(fmt.Sprint("/events?order=", order, "&after=", at-1)); a.status != http.StatusBadRequest {
			t.Errorf("order %q: a cursor inside a record gets status %d", order, a.status)
		}
	}
}
