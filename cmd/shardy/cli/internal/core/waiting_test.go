package core

import (
	"bytes"
	"context"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/gateway/client"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestLongWaitsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr bytes.Buffer
		a := &App{Err: &stderr}
		wait := func(subject string, d time.Duration) {
			defer a.Waiting(subject)()
			time.Sleep(d)
		}
		wait("a quick step", 3*time.Second)
		done := a.Waiting("the whole")
		var parts sync.WaitGroup
		for range 8 {
			parts.Go(func() { wait("a part", 40500*time.Millisecond) })
		}
		parts.Wait()
		time.Sleep(time.Second)
		done()
		time.Sleep(time.Hour)
		a.JSON = true
		wait("a program", time.Hour)
		want := "waiting for a part (4s)\nwaiting for a part (34s)\nwaiting for the whole (41s)\n"
		if stderr.String() != want {
			t.Errorf("got %q, want %q", &stderr, want)
		}
	})
}

// frozenServer never answers.
type frozenServer struct{}

func (frozenServer) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestSlowCallsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr bytes.Buffer
		a := &App{Err: &stderr}
		api := dial(client.Config{
			Addresses:    []string{"http://127.0.0.1"},
			Transport:    frozenServer{},
			Interceptors: []connect.Interceptor{callWaits{app: a}},
		})
		briefly := func() context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			t.Cleanup(cancel)
			return ctx
		}
		_, _ = api.Admit(briefly(), &operatorv1.AdmitModuleRequest{})
		_, _ = api.Wait(briefly(), "p", nil)
		time.Sleep(time.Hour)
		a.Logf("end")
		want := "waiting for the orchestrator to receive, compile and test the module (4s)\n" +
			"waiting for the orchestrator to answer WatchPipeline (4s)\nend\n"
		if stderr.String() != want {
			t.Errorf("got %q, want %q", &stderr, want)
		}
	})
}
