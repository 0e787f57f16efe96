package cli

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestInterruptedUploadIsLeftToAnEqualCommand(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, text := newParallelScript(t), longText()
	s.write("in", text)
	target, err := url.Parse(s.world.URL)
	if err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	forward := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/AddChunks") {
			interrupt()
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	var messages bytes.Buffer
	args := []string{"run", s.path("echo.wasm"), "--split", "lines", "--input", s.path("in"), "--detach", "--address", proxy.URL}
	run(ctx, args, strings.NewReader(""), io.Discard, &messages, func(k string) string { return s.env[k] })
	s.err = messages.String()
	first := s.onlyPipeline()
	if first.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING || !first.MoreChunks {
		t.Fatalf("the pipeline is %v after %s", first, s.err)
	}

	changed := bytes.Clone(text)
	changed[len(changed)-2] = 'y'
	for _, input := range [][]byte{changed, text} {
		s.write("in", input)
		var out bytes.Buffer
		code := s.runPiped(strings.NewReader(""), &out, "--input", s.path("in"))
		joined := s.onlyPipeline().Id == first.Id
		if code != 0 || !bytes.Equal(out.Bytes(), input) || joined != bytes.Equal(input, text) {
			t.Errorf("exit %d with %d of %d bytes, joined %t: %s", code, out.Len(), len(input), joined, s.err)
		}
	}
}
