package operator

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"connectrpc.com/connect"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// outputRoute serves DownloadOutput as a plain HTTP response.
const outputRoute = "GET /api/pipelines/{id}/output"

func isOutputPath(path string) bool {
	return strings.HasPrefix(path, "/api/pipelines/") && strings.HasSuffix(path, "/output")
}

// serveOutput sends a pipeline's output as the body of the response. An error before the first byte
// is reported as the API reports it. A later one aborts the connection, so that the body cannot look complete.
func (a *API) serveOutput(w http.ResponseWriter, r *http.Request) {
	started := false
	start := func() {
		h := w.Header()
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Cache-Control", "no-store")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Content-Security-Policy", "sandbox; default-src 'none'")
		h.Set("X-Accel-Buffering", "no")
		started = true
	}
	err := a.sendOutputOverHTTP(r, func(m *operatorv1.DownloadOutputResponse) error {
		if len(m.Data) == 0 {
			return nil
		}
		if !started {
			start()
		}
		if _, err := w.Write(m.Data); err != nil {
			return err
		}
		return http.NewResponseController(w).Flush()
	})
	switch {
	case err == nil && !started:
		start()
	case err != nil && started:
		panic(http.ErrAbortHandler)
	case err != nil:
		_ = connect.NewErrorWriter().Write(w, r, noteError(r.Context(), err)) // The client has left if this fails.
	}
}

func (a *API) sendOutputOverHTTP(r *http.Request, send func(*operatorv1.DownloadOutputResponse) error) error {
	ctx, err := a.auth.gate(r.Context(), connect.Spec{
		Procedure: op.PipelineServiceDownloadOutputProcedure,
	}, connect.Peer{}, r.Header)
	if err != nil {
		return err
	}
	req, err := parseOutputQuery(r.URL.RawQuery)
	if err != nil {
		return err
	}
	req.Id = r.PathValue("id")
	req.Join = true
	err = a.runStream(ctx, func(ctx context.Context) error { return a.sendOutput(ctx, req, send) })
	return a.shared.entities.explainDropped(ctx, err)
}

// parseOutputQuery reads the options of a download. Each may stand alone, as in ?follow.
func parseOutputQuery(query string) (*operatorv1.DownloadOutputRequest, error) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return nil, invalidField("query", err.Error())
	}
	req := new(operatorv1.DownloadOutputRequest)
	for name, given := range values {
		option := map[string]*bool{"follow": &req.Follow, "partial": &req.Partial}[name]
		if option == nil {
			return nil, invalidField("query", fmt.Sprintf("unknown parameter %.40q: want follow or partial", name))
		}
		on := given[0] == "" || given[0] == "true" || given[0] == "1"
		off := given[0] == "false" || given[0] == "0"
		*option = on
		if len(given) > 1 || !on && !off {
			return nil, invalidField(name, "must be given once, alone or as true or false")
		}
	}
	return req, nil
}
