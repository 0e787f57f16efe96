package orchestrator

import (
	"crypto/ed25519"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// soleValidatorGenesis returns the genesis of a ledger whose only validator has the given data directory.
func soleValidatorGenesis(t *testing.T, dir string) []byte {
	private, err := identity.Server(dir)
	if err != nil {
		t.Fatal(err)
	}
	key := private.Public().(ed25519.PublicKey)
	params := ledger.DefaultParams()
	genesis, err := proto.Marshal(&ledgerv1.Genesis{
		ChainId:    "test",
		Params:     params,
		Validators: []*ledgerv1.Validator{{Key: key}},
		Endowments: []*ledgerv1.Endowment{{Key: key, Stake: params.MinValidatorStake}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return genesis
}

// newPublicOrchestrator returns an orchestrator with a token and a ledger, which has every route.
func newPublicOrchestrator(t *testing.T) *Orchestrator {
	dir := t.TempDir()
	o, err := New(t.Context(), Config{
		Listen:  "127.0.0.1:0",
		DataDir: dir,
		Logger:  slog.New(slog.DiscardHandler),
		Tokens:  []operator.Token{{Name: "root", SHA256: operator.HashToken("secret"), Role: operator.Admin}},
		Mesh:    &MeshConfig{Genesis: soleValidatorGenesis(t, dir), Listen: []string{"/ip4/127.0.0.1/tcp/0"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := o.Close(); err != nil {
			t.Error(err)
		}
	})
	return o
}

// submatches returns the first group of each match of a pattern in those lines of a file that have a prefix.
func submatches(t *testing.T, file, prefix, pattern string) (all []string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	expression := regexp.MustCompile(pattern)
	for line := range strings.Lines(string(text)) {
		for _, match := range expression.FindAllStringSubmatch(line, -1) {
			if strings.HasPrefix(line, prefix) {
				all = append(all, match[1])
			}
		}
	}
	return all
}

// requestsFor returns a request without a token for a pattern, or one for each procedure if it is that of a service.
func requestsFor(pattern string) (all []*http.Request) {
	d, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.Trim(pattern, "/")))
	service, ok := d.(protoreflect.ServiceDescriptor)
	if !ok {
		method, path, found := strings.Cut(pattern, " ")
		if !found {
			method = http.MethodGet
			path = pattern
		}
		return []*http.Request{httptest.NewRequest(method, path, nil)}
	}
	for i := range service.Methods().Len() {
		r := httptest.NewRequest(http.MethodPost, pattern+string(service.Methods().Get(i).Name()), nil)
		r.ProtoMajor = 2
		r.Header.Set("Content-Type", "application/grpc-web")
		all = append(all, r)
	}
	return all
}

func asksForToken(w *httptest.ResponseRecorder) bool {
	const unauthenticated = "16"
	return w.Code == http.StatusUnauthorized || w.Header().Get("Grpc-Status") == unauthenticated
}

func TestManualListsThePublicRoutes(t *testing.T) {
	o := newPublicOrchestrator(t)
	routes, err := o.routes()
	if err != nil {
		t.Fatal(err)
	}
	// The dashboard has the pattern "/". Its router names the routes that need no token, and protects all others.
	dashboard := submatches(t, "../../../projections/dashboard/router.go", "", `mux\.Handle(?:Func)?\("([^"]+)",`)
	public := map[string]bool{}
	for _, pattern := range slices.AppendSeq(dashboard, maps.Keys(routes)) {
		path := strings.TrimSuffix(pattern[strings.Index(pattern, "/"):], "{file...}")
		for _, r := range requestsFor(pattern) {
			w := httptest.NewRecorder()
			o.server.Handler.ServeHTTP(w, r)
			if path != "/" && path != "/{$}" && !asksForToken(w) {
				public[path] = true
			}
		}
	}
	listed := submatches(t, "../../../docs/how-to/deploy.md", "| `/", "`(/[^`]*?)(?:\\.\\.\\.)?`")
	slices.Sort(listed)
	if got := slices.Sorted(maps.Keys(public)); !slices.Equal(got, listed) {
		t.Errorf("these routes need no token:\n%q\nbut deploy.md lists:\n%q", got, listed)
	}
}

// A stalledClient does not read its response until resume is closed.
type stalledClient struct {
	*httptest.ResponseRecorder
	stalled func()
	resume  <-chan struct{}
}

func (c stalledClient) Write(p []byte) (int, error) {
	c.stalled()
	<-c.resume
	return len(p), nil
}

func TestStalledClientsAffectOnlyTheirOwnAddress(t *testing.T) {
	soaktest.SkipShort(t)
	const perAddress = 512
	handler := newPublicOrchestrator(t).server.Handler
	request := func(path, address string) *http.Request {
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.RemoteAddr = address + ":1"
		return r
	}
	status := func(path, address string) int {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, request(path, address))
		return w.Code
	}
	for _, path := range []string{"/proof/inclusion?index=0", "/tile/0/000", "/checkpoint", "/join", "/login"} {
		resume := make(chan struct{})
		var stalled, done sync.WaitGroup
		stalled.Add(perAddress)
		for range perAddress {
			w := stalledClient{ResponseRecorder: httptest.NewRecorder(), stalled: sync.OnceFunc(stalled.Done), resume: resume}
			done.Go(func() { handler.ServeHTTP(w, request(path, "192.0.2.1")) })
		}
		stalled.Wait()
		if got := status(path, "192.0.2.1"); got != http.StatusServiceUnavailable {
			t.Errorf("%s: a further request from the same address got status %d", path, got)
		}
		if got := status(path, "198.51.100.1"); got == http.StatusServiceUnavailable {
			t.Errorf("%s: another address is refused too", path)
		}
		close(resume)
		done.Wait()
	}
}
