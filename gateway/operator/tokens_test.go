package operator_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/token"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func tokenService(w *operatortest.World, secret string) op.TokenServiceClient {
	return op.NewTokenServiceClient(operatortest.Client(secret), w.URL)
}

func createToken(t *testing.T, w *operatortest.World, name, role string, tenants ...string) string {
	t.Helper()
	res, err := tokenService(w, "root").CreateToken(t.Context(), &operatorv1.CreateTokenRequest{Name: name, Role: role, Tenants: tenants})
	if err != nil {
		t.Fatal(err)
	}
	return res.Secret
}

func revokeToken(t *testing.T, w *operatortest.World, secret, name string) error {
	_, err := tokenService(w, secret).RevokeToken(t.Context(), &operatorv1.RevokeTokenRequest{Name: name})
	return err
}

// refusalOf returns the reason for which the API refuses a secret, or "".
func refusalOf(t *testing.T, w *operatortest.World, secret string) string {
	_, err := dial(w, secret).GetStatus(t.Context(), &operatorv1.GetStatusRequest{})
	if err != nil && client.Reason(err) == "" {
		t.Error(err)
	}
	return client.Reason(err)
}

// openWatch opens a stream, and returns a function that waits for its end and returns the reason.
func openWatch(t *testing.T, w *operatortest.World, secret string) func() string {
	t.Helper()
	stream, err := dial(w, secret).WatchJobs(t.Context(), &operatorv1.WatchJobsRequest{})
	if err != nil || !stream.Receive() {
		t.Fatal("cannot open a stream", err)
	}
	t.Cleanup(func() { stream.Close() })
	return func() string {
		for stream.Receive() {
		}
		return client.Reason(stream.Err())
	}
}

func TestRevocationEndsCallsAndStreams(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	for name, secret := range map[string]string{"ci": createToken(t, w, "ci", "client", "lab"), "eye": "eye"} {
		ended := openWatch(t, w, secret)
		if err := revokeToken(t, w, "root", name); err != nil {
			t.Fatal(err)
		}
		if call, stream := refusalOf(t, w, secret), ended(); call != "TOKEN_REVOKED" || stream != "TOKEN_REVOKED" {
			t.Errorf("%s: the call got %q, and the stream %q", name, call, stream)
		}
	}
	if err := w.API.SetTokens(configWithTokens().Tokens); err != nil || refusalOf(t, w, "eye") != "TOKEN_REVOKED" {
		t.Errorf("a reload of the file has undone a revocation: %v", err)
	}
}

func TestCreateTokenRefusesBadRequests(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	createToken(t, w, "taken", "viewer")
	for want, requests := range map[string][]*operatorv1.CreateTokenRequest{
		"TOKEN_EXISTS": {{Name: "taken", Role: "viewer"}, {Name: "root", Role: "viewer"}},
		"INVALID": {
			{Role: "viewer"},
			{Name: "a\nb", Role: "viewer"},
			{Name: strings.Repeat("a", 65), Role: "viewer"},
			{Name: "a", Role: "king"},
			{Name: "a", Role: "client"},
			{Name: "a", Role: "client", Tenants: []string{"*"}},
			{Name: "a", Role: "admin", Tenants: []string{"lab"}},
			{Name: "a", Role: "viewer", ExpiresUs: 1},
			{Name: "a", Role: "viewer", ExpiresUs: 1 << 62},
		},
	} {
		for _, req := range requests {
			if _, err := tokenService(w, "root").CreateToken(t.Context(), req); client.Reason(err) != want {
				t.Errorf("%v: %v, want %s", req, err, want)
			}
		}
	}
}

func TestOneAdminSurvivesConcurrentRevocations(t *testing.T) {
	var cfg operator.Config
	for i := range 8 {
		cfg.Tokens = append(cfg.Tokens, operator.Token{Name: strconv.Itoa(i), SHA256: operator.HashToken(strconv.Itoa(i)), Role: operator.Admin})
	}
	w := operatortest.Start(t, cfg)
	var wg sync.WaitGroup
	var refused atomic.Int32
	for _, own := range cfg.Tokens {
		wg.Go(func() {
			if err := revokeToken(t, w, own.Name, own.Name); client.Reason(err) == "LAST_ADMIN" && refusalOf(t, w, own.Name) == "" {
				refused.Add(1)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
	if wg.Wait(); refused.Load() != 1 {
		t.Errorf("%d admins remain, want 1", refused.Load())
	}
}

func TestEventsShowNoTokenHash(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	secret := createToken(t, w, "ci", "viewer")
	if err := errors.Join(revokeToken(t, w, "root", "ci"), revokeToken(t, w, "root", "eye")); err != nil {
		t.Fatal(err)
	}
	stream, err := dial(w, "root").ReadEvents(t.Context(), &operatorv1.ReadEventsRequest{Stream: token.Address.Stream()})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	var shown []byte
	for stream.Receive() {
		for _, e := range stream.Msg().Events {
			shown = slices.Concat(shown, e.Data, e.Meta, []byte(e.DataJson+e.MetaJson))
		}
	}
	if n := bytes.Count(shown, []byte(`"by":"root"`)); n != 6 {
		t.Errorf("%d facts and commands name their caller, want 6: %q", n, shown)
	}
	for _, s := range []string{secret, "eye"} {
		sum := sha256.Sum256([]byte(s))
		for _, hidden := range []string{string(sum[:]), base64.StdEncoding.EncodeToString(sum[:]), secret, "digest"} {
			if bytes.Contains(shown, []byte(hidden)) {
				t.Errorf("the events show %q", hidden)
			}
		}
	}
}

func TestSetTokensUnderLoad(t *testing.T) {
	soaktest.SkipShort(t)
	w, all := operatortest.Start(t, configWithTokens()), configWithTokens().Tokens
	kept, removed, changed := openWatch(t, w, "ops"), openWatch(t, w, "bob"), openWatch(t, w, "eye")
	var wg sync.WaitGroup
	var calls atomic.Int32
	for range 4 {
		wg.Go(func() {
			for calls.Add(1) < 200 {
				if known, unknown := refusalOf(t, w, "root"), refusalOf(t, w, ""); known != "" || unknown != "NO_TOKEN" {
					t.Errorf("during a reload, a kept token got %q, and no token %q", known, unknown)
				}
			}
		})
	}
	all[2].Role = operator.Operator
	for i := 0; i < 2 || calls.Load() < 200; i++ {
		if err := w.API.SetTokens(all[:4+i%2]); err != nil {
			t.Error(err)
		}
		if w.API.SetTokens(nil) == nil || w.API.SetTokens([]operator.Token{all[0], all[0]}) == nil {
			t.Error("an empty or invalid list was accepted")
		}
	}
	wg.Wait()
	if r, c := removed(), changed(); r != "BAD_TOKEN" || c != "TOKEN_CHANGED" {
		t.Errorf("the stream of a removed token got %q, and that of a changed one %q", r, c)
	}
	if w.API.Close(); kept() != "CLOSING" {
		t.Error("a reload has ended the stream of an unchanged token")
	}
}

// sharedLog is the log of a member that is not notified of what others append. It counts reads of the tokens.
type sharedLog struct {
	*memlog.Log
	operator.Orchestrator
	reads atomic.Int32
	down  atomic.Bool
}

func (*sharedLog) Observe(func(actors.Address, []events.Fact)) func() { return func() {} }

func (l *sharedLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if stream == token.Address.Stream() {
		if l.reads.Add(1); l.down.Load() {
			return func(yield func(events.Record, error) bool) { yield(events.Record{}, events.ErrUnavailable) }
		}
	}
	return l.Log.Read(ctx, stream, span)
}

func (l *sharedLog) record(t *testing.T, f events.Fact) {
	t.Helper()
	id := events.NewCommandID([]byte(events.TypeOf(f)))
	drafts, err := events.Encode(events.Origin{ID: id, Command: &eventv1.Command{}}, []events.Fact{f})
	if err == nil {
		_, err = l.Append(t.Context(), token.Address.Stream(), events.Any, drafts...)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// startMember starts an API that can only authenticate.
func (l *sharedLog) startMember(t *testing.T, cfg operator.Config) (*operator.API, error) {
	var unused struct {
		operator.Blobs
		operator.ModuleTrial
	}
	cfg.Listen = "127.0.0.1:0"
	api, err := operator.New(t.Context(), cfg, operator.Deps{
		Orchestrator: l, Log: l, Catalogue: operatortest.Catalogue{Log: l.Log}, Blobs: unused, Trial: unused, Cluster: fakeCluster{},
	})
	if err == nil {
		t.Cleanup(api.Close)
	}
	return api, err
}

func withSharedLog(t *testing.T, test func(*testing.T, *sharedLog, *operator.API)) {
	synctest.Test(t, func(t *testing.T) {
		log := &sharedLog{Log: memlog.New()}
		defer log.Close()
		api, err := log.startMember(t, configWithTokens())
		if err != nil {
			t.Fatal(err)
		}
		test(t, log, api)
	})
}

func hashOf(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

func TestUnknownTokensShareReadsOfTheLog(t *testing.T) {
	withSharedLog(t, func(t *testing.T, log *sharedLog, api *operator.API) {
		var wg sync.WaitGroup
		for range 1000 {
			wg.Go(func() {
				if b, _ := api.Identify("shardy_guess"); b != nil {
					t.Error("a guess was accepted")
				}
			})
			time.Sleep(time.Millisecond)
		}
		if wg.Wait(); log.reads.Load() > 13 {
			t.Errorf("%d reads in a second", log.reads.Load())
		}
		log.record(t, &eventv1.TokenCreated{Name: "ci", Role: "viewer", TokenSha256: hashOf("shardy_new")})
		log.down.Store(true)
		if _, err := api.Identify("shardy_new"); connect.CodeOf(err) != connect.CodeUnavailable {
			t.Errorf("a new token during an outage: %v", err)
		}
		log.down.Store(false)
		if _, err := api.Identify("shardy_new"); err != nil {
			t.Errorf("a token that another member has just created: %v", err)
		}
	})
}

func TestTokensLapseWithoutNotification(t *testing.T) {
	withSharedLog(t, func(t *testing.T, log *sharedLog, api *operator.API) {
		start := time.Now()
		log.record(t, &eventv1.TokenCreated{Name: "ci", Role: "viewer", TokenSha256: hashOf("shardy_ci"), ExpiresUs: start.Add(time.Minute).UnixMicro()})
		for _, c := range []struct {
			secret, reason string
			after          time.Duration
		}{{"eye", "TOKEN_REVOKED", 5 * time.Second}, {"shardy_ci", "TOKEN_EXPIRED", time.Minute}} {
			b, err := api.Identify(c.secret)
			if err != nil {
				t.Fatal(err)
			}
			valid, stop := api.WhileValid(t.Context(), b.TokenID)
			defer stop()
			if c.secret == "eye" {
				log.record(t, &eventv1.TokenRevoked{Name: "eye", TokenSha256: hashOf("eye")})
			}
			<-valid.Done()
			_, err = api.Identify(c.secret)
			if time.Since(start) != c.after || client.Reason(err) != c.reason || api.ByTokenID(t.Context(), b.TokenID) != nil {
				t.Errorf("%s lapsed after %s with %v", c.secret, time.Since(start), err)
			}
		}
	})
}

func TestStartupReadsTheTokensFirst(t *testing.T) {
	withSharedLog(t, func(t *testing.T, log *sharedLog, _ *operator.API) {
		log.record(t, &eventv1.TokenRevoked{Name: "eye", TokenSha256: hashOf("eye")})
		api, err := log.startMember(t, configWithTokens())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := api.Identify("eye"); client.Reason(err) != "TOKEN_REVOKED" {
			t.Errorf("a token that was revoked before the start: %v", err)
		}
		log.record(t, &eventv1.TokenCreated{Name: "ci", Role: "viewer", TokenSha256: hashOf("shardy_ci")})
		if _, err := log.startMember(t, operator.Config{}); !errors.Is(err, operator.ErrConfig) {
			t.Errorf("a start without tokens although the log has one: %v", err)
		}
		log.down.Store(true)
		if _, err := log.startMember(t, configWithTokens()); !errors.Is(err, events.ErrUnavailable) {
			t.Errorf("a start without the revocations: %v", err)
		}
	})
}

func TestOpenAPIManagesNoTokens(t *testing.T) {
	w := operatortest.Start(t, operator.Config{})
	_, err := tokenService(w, "").CreateToken(t.Context(), &operatorv1.CreateTokenRequest{Name: "root", Role: "admin"})
	if client.Reason(err) != "TOKENS_DISABLED" || w.API.SetTokens(configWithTokens().Tokens) == nil {
		t.Errorf("an API that checks no tokens has accepted one: %v", err)
	}
}

func TestRequestCounts(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	refusalOf(t, w, "root")
	refusalOf(t, w, "wrong")
	ended := openWatch(t, w, "eye")
	if err := revokeToken(t, w, "root", "eye"); err != nil {
		t.Fatal(err)
	}
	ended()
	call(t, w.URL+op.JobServiceWatchJobsProcedure, "", true)
	for _, protocol := range []connect.ClientOption{connect.WithGRPC(), connect.WithGRPCWeb()} {
		jobs := op.NewJobServiceClient(operatortest.HTTP2Client(t, "root"), w.URL, protocol)
		_, _ = jobs.GetJob(t.Context(), &operatorv1.GetJobRequest{Id: strings.Repeat("0", 26)})
	}
	send := func(method, path, contentType, body string) {
		req, _ := http.NewRequestWithContext(t.Context(), method, w.URL+path, strings.NewReader(body))
		req.Header.Set("Content-Type", contentType)
		res, err := operatortest.HTTP2Client(t, "alice").Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
	}
	send("POST", op.JobServiceListJobsProcedure, "application/json", "{")
	send("POST", op.JobServiceListJobsProcedure, "application/grpc", "\x00\x00\x00\x00\x01\xff")
	send("POST", "/"+op.JobServiceName+"/Invented", "application/json", "{}")
	send("GET", "/blob/"+strings.Repeat("0", 64), "", "")
	send("GET", "/healthz", "", "")
	want := []operator.RequestCount{
		{Procedure: "JobService/GetJob", Code: "not_found", Count: 2},
		{Procedure: "JobService/ListJobs", Code: "invalid_argument", Count: 2},
		{Procedure: "JobService/WatchJobs", Code: "unauthenticated", Count: 2},
		{Procedure: "SystemService/GetStatus", Code: "ok", Count: 1},
		{Procedure: "SystemService/GetStatus", Code: "unauthenticated", Count: 1},
		{Procedure: "TokenService/RevokeToken", Code: "ok", Count: 1},
		{Procedure: "blob", Code: "permission_denied", Count: 1},
		{Procedure: "unknown", Code: "not_found", Count: 1},
	}
	// A call is counted after its response is sent.
	for end := time.Now().Add(time.Minute); !slices.Equal(w.API.RequestCounts(), want); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("got %v\nwant %v", w.API.RequestCounts(), want)
		}
	}
}
