package agent

import (
	"context"
	"crypto/ed25519"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestDiscoveredOperatorCannotReachAPrivateAddress(t *testing.T) {
	private := httptest.NewUnstartedServer(nil)
	private.Config.ConnState = func(net.Conn, http.ConnState) { t.Error("the worker has connected") }
	private.Start()
	defer private.Close()
	_, port, _ := net.SplitHostPort(private.Listener.Addr().String())
	_, key, _ := ed25519.GenerateKey(nil)
	for _, server := range []string{private.URL, "https://127.0.0.1:" + port, "https://localhost:" + port} {
		a, err := New(Config{Server: server, Key: key, Runner: &stubRunner{}, PublicOnly: true, PrivateMirrors: true})
		if err != nil {
			t.Fatal(err)
		}
		a.gateways.learn([]string{"wss://127.0.0.1:" + port + "/other"}, []byte("key"))
		for _, addr := range []gatewayAddr{a.gateways.current(), a.gateways.others()[0]} {
			if _, err := a.connect(t.Context(), addr); !errors.Is(err, mirror.ErrPrivate) {
				t.Errorf("connect to %s: %v", addr.base, err)
			}
		}
		if _, err := a.blobs.fetch(t.Context(), blobRef{mirrors: []string{server}}); !errors.Is(err, mirror.ErrPrivate) {
			t.Errorf("download from %s: %v", server, err)
		}
	}
}

func TestChallengesAreBoundedAboveAFullBatch(t *testing.T) {
	budget := semaphore.NewWeighted(maxChallengeBytes)
	c := &workerv1.BenchmarkChallenge{Input: make([]byte, 1024)}
	accepted := 0
	for range 20_000 {
		if _, err := reserveChallenge(budget, c); err == nil {
			accepted++
		}
	}
	if accepted < 4096 || accepted > 10_000 {
		t.Fatalf("accepted %d challenges", accepted)
	}
}

func TestOnlyATaskThatOthersDelayedIsHandedBackAtItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := sharing.NewSet(1)
		joinWithEndlessCall := func(kind sharing.CallKind) *sharing.Member {
			m, err := set.Join(1, sandbox.Config{})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(m.Close)
			go m.Do(t.Context(), kind, func(ctx context.Context, _ *sandbox.Sandbox) error {
				<-ctx.Done()
				return nil
			})
			return m
		}
		_, key, _ := ed25519.GenerateKey(nil)
		a, err := New(Config{Server: "http://a", Key: key, Runner: NewSharedPool(joinWithEndlessCall(sharing.TaskCall))})
		if err != nil {
			t.Fatal(err)
		}
		assign := &workerv1.TaskAssign{ExecutionTimeoutMs: 10_000}
		a.tasks.byToken[1] = &heldTask{assign: assign, arrived: time.Now(), limitFrom: time.Now()}
		time.Sleep(9500 * time.Millisecond)
		if leave, again := a.tasks.checkPace(nil); leave || again == nil {
			t.Fatal("a task that has a core must be kept and watched")
		}
		joinWithEndlessCall(sharing.UrgentCall)
		a.tasks.byToken[2] = &heldTask{assign: assign, arrived: time.Now(), limitFrom: time.Now()}
		time.Sleep(200 * time.Millisecond)
		if late, _ := a.tasks.lateTasks(time.Now()); len(late) != 1 || late[0] != a.tasks.byToken[1] {
			t.Fatalf("%d tasks are late, want only the older one", len(late))
		}
	})
}
