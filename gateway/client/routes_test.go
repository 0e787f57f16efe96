package client_test

import (
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// The API and the dashboard share one mux, on which a route of the former would hide one of the latter.
func TestOutputIsServedByTheAPIAndByTheDashboard(t *testing.T) {
	soaktest.SkipShort(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const token = "the secret of the administrator"
	address := startOrchestrator(operator.Token{Name: "ann", SHA256: operator.HashToken(token), Role: operator.Admin})
	c, err := client.New(client.Config{Addresses: []string{address}, Token: token})
	must(err)
	program, err := os.ReadFile(programFile)
	must(err)
	module, err := c.Admit(ctx, &operatorv1.AdmitModuleRequest{Module: program})
	must(err)
	id, err := c.Run(ctx, client.Spec(module), client.Chunks([]string{"one ", "two"}), io.Discard)
	must(err)
	for listed := false; !listed; must(ctxtime.Sleep(ctx, time.Millisecond)) { // The dashboard shows the read model, which lags.
		res, err := c.ListPipelines(ctx, &operatorv1.ListPipelinesRequest{})
		must(err)
		listed = len(res.Pipelines) == 1 && res.Pipelines[0].State == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED
	}

	jar, err := cookiejar.New(nil)
	must(err)
	browser := &http.Client{Jar: jar}
	res, err := browser.PostForm(address+"/login", url.Values{"token": {token}})
	must(err)
	res.Body.Close()
	api, dashboard := "/api/pipelines/"+id+"/output", "/pipelines/"+id+"/output"
	for _, test := range []struct {
		path, credential string
		from             *http.Client
		served           bool
	}{
		{api, "the token", operatortest.Client(token), true},
		{dashboard, "the cookie", browser, true},
		{api, "the cookie", browser, false},
		{api, "nothing", http.DefaultClient, false},
		{dashboard, "nothing", http.DefaultClient, false},
	} {
		res, err := test.from.Get(address + test.path)
		must(err)
		body, err := io.ReadAll(res.Body)
		res.Body.Close()
		must(err)
		if served := res.StatusCode == http.StatusOK && string(body) == "ONE TWO"; served != test.served {
			t.Errorf("%s with %s: %s, %.200q", test.path, test.credential, res.Status, body)
		}
	}
}
