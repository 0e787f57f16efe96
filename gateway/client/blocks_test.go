package client_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"path"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/client"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A breakingLink loses the responses of some uploads, and cuts each download of a result after 7 MiB.
type breakingLink struct {
	link
	puts, received atomic.Int64
}

func (l *breakingLink) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := l.link.RoundTrip(r)
	switch method := path.Base(r.URL.Path); {
	case err != nil:
	case method == "PutBlocks" && l.puts.Add(1)%10 == 0:
		return nil, errors.Join(syscall.ECONNRESET, res.Body.Close())
	case method == "DownloadResult":
		res.Body = &cutBody{ReadCloser: res.Body, left: 7 << 20, received: &l.received}
	}
	return res, err
}

type cutBody struct {
	io.ReadCloser
	left     int
	received *atomic.Int64
}

func (b *cutBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, syscall.ECONNRESET
	}
	n, err := b.ReadCloser.Read(p[:min(len(p), b.left)])
	b.left -= n
	b.received.Add(int64(n))
	return n, err
}

func TestLargeTransfersResume(t *testing.T) {
	_, spec, w := start(t, new(link))
	l := new(breakingLink)
	c, err := client.New(client.Config{Addresses: []string{w.URL}, Transport: l})
	if err != nil {
		t.Fatal(err)
	}
	data := noise(1, 17<<20+5)[0]
	most := int64(len(data)) * 12 / 10
	chunks := slices.Values([]client.Chunk{{Size: len(data), Source: bytes.NewReader(data)}})
	id, err := c.Run(t.Context(), spec, chunks, io.Discard)
	if err != nil || l.sent.Load() > most {
		t.Fatalf("sent %d bytes: %v", l.sent.Load(), err)
	}
	for r, err := range c.Results(t.Context(), id) {
		var got bytes.Buffer
		if err == nil {
			_, _, err = c.WriteResult(t.Context(), r.Job, &got)
		}
		if err != nil || !bytes.Equal(got.Bytes(), data) || l.received.Load() > most {
			t.Errorf("got %d bytes for %d on the link: %v", got.Len(), l.received.Load(), err)
		}
	}
	puts := l.puts.Load()
	if _, err := c.Upload(t.Context(), client.Chunks([][]byte{data}), nil); err != nil || l.puts.Load() != puts {
		t.Errorf("stored content was sent again: %v", err)
	}
}

func TestRequestMatchesWhateverItsDefaultOutputLimit(t *testing.T) {
	c, spec, _ := start(t, new(link))
	submit := func(request string, output *eventv1.OutputSpec) error {
		spec.RequestId = request
		spec.Stages[0].Template.Output = output
		_, err := c.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{Spec: spec, Inputs: []*operatorv1.ChunkInput{{Data: []byte("x")}}})
		return err
	}
	byDefault := &eventv1.OutputSpec{MaxBytes: 1 << 30, MaxBytesIsDefault: true}
	if err := errors.Join(submit("a", nil), submit("a", byDefault), submit("b", byDefault), submit("b", new(eventv1.OutputSpec))); err != nil {
		t.Error(err)
	}
	if err := submit("b", &eventv1.OutputSpec{MaxBytes: 1 << 30}); client.Reason(err) != "REQUEST_CONFLICT" {
		t.Errorf("a chosen limit: got %v", err)
	}
}
