package client

import (
	"context"
	"net"
	"net/http"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A pipeListener accepts in-memory connections, which do not stop a synctest bubble's clock.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return &net.UnixAddr{} }

// dialHandler returns a client whose requests to all addresses reach h, without using the network. Only
// down.invalid refuses connections.
func dialHandler(t *testing.T, h http.HandlerFunc, addresses ...string) *Client {
	listener, server := make(pipeListener), &http.Server{Handler: h}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() {
		synctest.Wait()
		server.Close()
		time.Sleep(time.Minute) // net/http lingers on a connection whose request it has not read, and the bubble must outlast that.
	})
	c, err := New(Config{Addresses: addresses, Transport: &http.Transport{DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
		if address == "down.invalid:80" {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		near, far := net.Pipe()
		listener <- far
		return near, nil
	}}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

var uploadCalls = map[string]func(context.Context, *Client) error{
	"PutBlob": func(ctx context.Context, api *Client) error {
		_, err := api.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: []byte("x")})
		return err
	},
	"FindBlobs": func(ctx context.Context, api *Client) error {
		_, err := api.FindBlobs(ctx, &operatorv1.FindBlobsRequest{})
		return err
	},
	"AddChunks": func(ctx context.Context, api *Client) error {
		_, err := api.AddChunks(ctx, &operatorv1.AddChunksRequest{First: 1})
		return err
	},
	"SubmitPipeline": func(ctx context.Context, api *Client) error {
		_, err := api.SubmitPipeline(ctx, &operatorv1.SubmitPipelineRequest{
			Spec: &eventv1.PipelineSpec{RequestId: "r"}, Inputs: []*operatorv1.ChunkInput{{}},
		})
		return err
	},
}

func TestUploadLeavesAFrozenMember(t *testing.T) {
	for name, call := range uploadCalls {
		synctest.Test(t, func(t *testing.T) {
			api := dialHandler(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Host == "anna.invalid" {
					<-t.Context().Done()
				}
				w.Header().Set("Content-Type", "application/proto")
			}, "http://anna.invalid", "http://bert.invalid")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := call(ctx, api); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestSlowUploadStaysAtItsMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := dialHandler(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Host != "anna.invalid" {
				t.Errorf("%s received %s", r.Host, r.URL)
			}
			delay := 30 * time.Second // The upload congests the link.
			if r.Method == http.MethodPost {
				delay = time.Hour
			}
			_ = ctxtime.Sleep(t.Context(), delay)
			w.Header().Set("Content-Type", "application/proto")
		}, "http://anna.invalid", "http://bert.invalid")
		if err := uploadCalls["PutBlob"](t.Context(), api); err != nil {
			t.Error(err)
		}
	})
}

func TestAdmissionLeavesAFrozenMemberButNotASlowOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := dialHandler(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Host == "anna.invalid" {
				<-t.Context().Done()
			} else if r.Method == http.MethodPost {
				_ = ctxtime.Sleep(t.Context(), time.Hour)
			}
			w.Header().Set("Content-Type", "application/proto")
		}, "http://anna.invalid", "http://bert.invalid", "http://down.invalid")
		begin := time.Now()
		_, err := api.AdmitModule(t.Context(), &operatorv1.AdmitModuleRequest{})
		if took := time.Since(begin); err != nil || took != time.Hour+failoverTimeout {
			t.Errorf("after %s: %v", took, err)
		}
	})
}
