package agent

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A fakeSource serves a blob in virtual time.
type fakeSource struct {
	data    []byte
	status  int           // instead of the data
	rate    int           // in bytes per second; 0 means no limit
	breakAt int           // the offset at which the connection breaks; 0 if it does not
	fill    time.Duration // the time before the first byte

	sent    int
	queries string
}

func (*fakeSource) CloseIdleConnections() {}

func (s *fakeSource) RoundTrip(r *http.Request) (*http.Response, error) {
	s.queries += r.URL.RawQuery
	if err := ctxtime.Sleep(r.Context(), s.fill); err != nil {
		return nil, err
	}
	body := &fakeBody{source: s, ctx: r.Context()}
	status := http.StatusOK
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &body.at); err == nil {
		status = http.StatusPartialContent
	}
	return &http.Response{StatusCode: cmp.Or(s.status, status), Body: io.NopCloser(body)}, nil
}

type fakeBody struct {
	source *fakeSource
	ctx    context.Context
	at     int
}

func (b *fakeBody) Read(p []byte) (int, error) {
	s := b.source
	n := copy(p[:min(len(p), 1000)], s.data[b.at:cmp.Or(s.breakAt, len(s.data))])
	switch {
	case b.at == len(s.data):
		return 0, io.EOF
	case n == 0:
		return 0, io.ErrUnexpectedEOF
	case s.rate > 0:
		if err := ctxtime.Sleep(b.ctx, time.Duration(n)*time.Second/time.Duration(s.rate)); err != nil {
			return 0, err
		}
	}
	b.at += n
	s.sent += n
	return n, nil
}

func TestDownloadFallsBackFromAMirror(t *testing.T) {
	soaktest.SkipShort(t)
	const size = 4_000_000
	data := bytes.Repeat([]byte("0123456789"), size/10)
	for name, c := range map[string]struct {
		mirror     fakeSource
		originRate int
		want       int // bytes from the orchestrator, to within one read
	}{
		"good":               {mirror: fakeSource{data: data}},
		"filling its cache":  {mirror: fakeSource{data: data, fill: 15 * time.Second}},
		"empty":              {mirror: fakeSource{status: http.StatusNotFound}, want: size},
		"redirecting":        {mirror: fakeSource{status: http.StatusFound}, want: size},
		"wrong":              {mirror: fakeSource{data: make([]byte, size)}, want: size},
		"short":              {mirror: fakeSource{data: data[:100]}, want: size},
		"long":               {mirror: fakeSource{data: slices.Concat(data, data)}, want: size},
		"broken":             {mirror: fakeSource{data: data, breakAt: 3e6}, want: 1e6},
		"wrong and broken":   {mirror: fakeSource{data: make([]byte, size), breakAt: 3e6}, want: 1e6 + size},
		"silent":             {mirror: fakeSource{data: data, rate: 1}, want: size},
		"slow":               {mirror: fakeSource{data: data, rate: 100e3}, want: 3e6},
		"the worker is slow": {mirror: fakeSource{data: data, rate: 20e3}, originRate: 20e3, want: 200e3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				origin := &fakeSource{data: data, rate: c.originRate}
				l := newBlobStore(Config{Server: "https://shardy.example", MaxBlob: 64e6, HTTP: &http.Client{Transport: origin}, Log: slog.New(slog.DiscardHandler)})
				l.mirrors = &c.mirror
				ref := blobRef{name: sha256.Sum256(data), size: size, ticket: "secret", mirrors: []string{"https://mirror.example"}, mirrorTicket: "open"}
				got, err := l.fetch(t.Context(), ref)
				if err != nil || !bytes.Equal(got, data) {
					t.Fatalf("got %d bytes: %v", len(got), err)
				}
				if origin.sent < c.want-1000 || origin.sent > c.want+1000 || c.mirror.sent > size+1 {
					t.Errorf("the orchestrator sent %d bytes, want %d; the mirror sent %d", origin.sent, c.want, c.mirror.sent)
				}
				if strings.ReplaceAll(c.mirror.queries, "ticket=open", "") != "" {
					t.Errorf("the mirror received %q", c.mirror.queries)
				}
			})
		})
	}
}

func TestCompressedDownloadResumesAndIsBounded(t *testing.T) {
	var data []byte
	for i := range 100_000 {
		data = strconv.AppendInt(data, int64(i), 10)
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(data)
	_ = w.Close()
	rest := &flakyBlobServer{data: data}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Accept-Encoding") != "gzip" {
			rest.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(packed.Bytes()[:packed.Len()/2])
	}))
	defer server.Close()
	ref := blobRef{name: sha256.Sum256(data), ticket: "a ticket", size: 1000}
	if _, err := newTestBlobStore(t, server, "").get(t.Context(), ref); !errors.Is(err, ErrBlob) {
		t.Errorf("content beyond the stated size: %v", err)
	}
	ref.size = uint64(len(data))
	got, err := newTestBlobStore(t, server, "").get(t.Context(), ref)
	server.Close()
	if err != nil || !bytes.Equal(got, data) || rest.sent > len(data)*2/3 {
		t.Errorf("got %d bytes, %d of them uncompressed: %v", len(got), rest.sent, err)
	}
}
