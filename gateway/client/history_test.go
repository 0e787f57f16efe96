package client_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestOperationsEndAtARestore(t *testing.T) {
	lost := operatortest.Start(t, operator.Config{})
	restored := operatortest.StartWith(t, operator.Config{}, func(d *operator.Deps) { d.Restore = "first" })
	lost.Do(operatortest.Hold)
	restored.Module(t)
	var api atomic.Pointer[operator.API]
	api.Store(lost.API)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		api.Load().ServeHTTP(w, r)
	}))
	defer server.Close()
	ctx := t.Context()
	spec := client.Spec(&eventv1.ModuleAdmitted{Name: lost.Module(t)})
	dial := func(stop bool) *client.Client {
		c, err := client.New(client.Config{Addresses: []string{server.URL}, StopAtRestore: stop})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	c, watcher, command := dial(false), dial(false), dial(true)
	s, err := c.Submit(ctx, spec, labelled(t, noise(3, 1<<20), ""), nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := command.GetStatus(ctx, &operatorv1.GetStatusRequest{}); err != nil {
		t.Fatal(err)
	}

	errs := map[string]error{}
	_, errs["an open watch"] = watcher.Wait(ctx, s.ID, func(*operatorv1.Pipeline) error {
		api.Store(restored.API)
		lost.API.Close()
		return nil
	})
	mustEcho(t, c, spec, noise(1, 1), "a new operation")
	errs["the upload"] = s.Finish(ctx)
	_, errs["a later wait"] = c.Wait(ctx, s.ID, nil)
	_, errs["a later download"] = c.WriteOutput(ctx, s.ID, io.Discard, client.OutputOptions{Follow: true})
	_, errs["a call with StopAtRestore"] = command.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	for name, err := range errs {
		if client.Reason(err) != "RESTORED" {
			t.Errorf("%s: %v", name, err)
		}
	}
}
