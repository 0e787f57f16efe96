package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

type outputStream = connect.ServerStream[operatorv1.DownloadOutputResponse]

var errStoreDown = connect.NewError(connect.CodeUnavailable, errors.New("the blob store is down"))

// downloadFrom downloads an output from serve, which receives the number of each call, and returns the client's messages.
func downloadFrom(t *testing.T, addresses []string, serve func(call int, out *outputStream) error) (string, error) {
	calls := 0
	api := dialHandler(t, connect.NewServerStreamHandlerSimple(op.PipelineServiceDownloadOutputProcedure,
		func(_ context.Context, _ *operatorv1.DownloadOutputRequest, out *outputStream) error {
			calls++
			return serve(calls, out)
		}).ServeHTTP, addresses...)
	var messages strings.Builder
	api.notify = func(message string) { messages.WriteString(message) }
	_, err := Download(t.Context(), api, io.Discard, func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.DownloadOutputResponse], error) {
		return api.DownloadOutput(ctx, &operatorv1.DownloadOutputRequest{})
	}, (*operatorv1.DownloadOutputResponse).GetData)
	return messages.String(), err
}

func TestDownloadWithoutProgressBacksOffAndGivesUp(t *testing.T) {
	soaktest.SkipShort(t)
	for _, addresses := range [][]string{{"http://anna.invalid"}, {"http://anna.invalid", "http://bert.invalid"}} {
		for _, data := range []string{"", "the same first part"} {
			synctest.Test(t, func(t *testing.T) {
				messages, err := downloadFrom(t, addresses, func(call int, out *outputStream) error {
					if call > 300 {
						return connect.NewError(connect.CodeAborted, errors.New("too many calls"))
					}
					_ = out.Send(&operatorv1.DownloadOutputResponse{Data: []byte(data)})
					return errStoreDown
				})
				if connect.CodeOf(err) != connect.CodeUnavailable || strings.Count(messages, "the blob store is down") != len(addresses) {
					t.Errorf("%v, data %q: %v after the messages %q", addresses, data, err, messages)
				}
			})
		}
	}
}

func TestHeartbeatEndsTheOutageOfAnIdleDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := downloadFrom(t, []string{"http://anna.invalid"}, func(call int, out *outputStream) error {
			_ = out.Send(&operatorv1.DownloadOutputResponse{})
			time.Sleep(15 * time.Second)
			_ = out.Send(&operatorv1.DownloadOutputResponse{})
			if call < 100 {
				return errStoreDown
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestResultsResumeAtTheLastCursor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := dialHandler(t, connect.NewServerStreamHandlerSimple(op.PipelineOutcomeServiceWatchResultsProcedure,
			func(_ context.Context, req *operatorv1.WatchResultsRequest, out *connect.ServerStream[operatorv1.WatchResultsResponse]) error {
				if req.Cursor == 3 {
					return nil
				}
				_ = out.Send(&operatorv1.WatchResultsResponse{Results: []*operatorv1.ChunkResult{{Chunk: uint32(req.Cursor)}}, Cursor: req.Cursor + 1})
				_ = out.Send(&operatorv1.WatchResultsResponse{}) // a keep-alive message
				return errStoreDown
			}).ServeHTTP, "http://anna.invalid")
		next := uint32(0)
		for result, err := range api.Results(t.Context(), "id") {
			if err != nil || result.Chunk != next {
				t.Fatalf("got %v, %v, want chunk %d", result, err, next)
			}
			next++
		}
		if next != 3 {
			t.Errorf("got %d results, want 3", next)
		}
	})
}

type resultsStream = connect.ServerStream[operatorv1.WatchResultsResponse]

// resultsFrom reads all results from serve, which receives the number of each call after its first
// response, and returns the client's messages.
func resultsFrom(t *testing.T, addresses []string, serve func(call int, out *resultsStream) error) (_ string, last error) {
	calls := 0
	api := dialHandler(t, connect.NewServerStreamHandlerSimple(op.PipelineOutcomeServiceWatchResultsProcedure,
		func(_ context.Context, req *operatorv1.WatchResultsRequest, out *resultsStream) error {
			if calls++; calls > 300 {
				return connect.NewError(connect.CodeAborted, errors.New("too many calls"))
			}
			_ = out.Send(&operatorv1.WatchResultsResponse{Cursor: req.Cursor})
			return serve(calls, out)
		}).ServeHTTP, addresses...)
	var messages strings.Builder
	api.notify = func(message string) { messages.WriteString(message) }
	for _, last = range api.Results(t.Context(), "id") {
	}
	return messages.String(), last
}

func TestResultsWithoutProgressBackOffAndGiveUp(t *testing.T) {
	soaktest.SkipShort(t)
	typed := connect.NewError(connect.CodeUnavailable, errStoreDown.Unwrap())
	info, err := connect.NewErrorDetail(&errdetails.ErrorInfo{Reason: "UNAVAILABLE"})
	if err != nil {
		t.Fatal(err)
	}
	typed.AddDetail(info)
	for _, addresses := range [][]string{{"http://anna.invalid"}, {"http://anna.invalid", "http://bert.invalid"}} {
		for name, fail := range map[string]func(*resultsStream){
			"at once": func(*resultsStream) {},
			"slowly":  func(*resultsStream) { time.Sleep(10 * time.Second) },
			"within a batch": func(out *resultsStream) {
				_ = out.Send(&operatorv1.WatchResultsResponse{Results: []*operatorv1.ChunkResult{{}}, Cursor: 4})
			},
		} {
			synctest.Test(t, func(t *testing.T) {
				messages, err := resultsFrom(t, addresses, func(_ int, out *resultsStream) error {
					fail(out)
					return typed
				})
				if connect.CodeOf(err) != connect.CodeUnavailable || strings.Count(messages, "the blob store is down") != len(addresses) {
					t.Errorf("%v, failing %s: %v after the messages %q", addresses, name, err, messages)
				}
			})
		}
	}
}

func TestIdleResultsOutlastAProxyThatCutsThem(t *testing.T) {
	for _, heartbeats := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			messages, err := resultsFrom(t, []string{"http://anna.invalid"}, func(call int, out *resultsStream) error {
				for range heartbeats {
					time.Sleep(15 * time.Second)
					_ = out.Send(&operatorv1.WatchResultsResponse{})
				}
				if time.Sleep(10 * time.Second); call < 100 {
					panic(http.ErrAbortHandler)
				}
				return nil
			})
			if err != nil || messages != "" {
				t.Errorf("cut after %d heartbeats: %v after the messages %q", heartbeats, err, messages)
			}
		})
	}
}

func TestOutageIsReportedAfterOneThatWasAbandoned(t *testing.T) {
	for name, call := range map[string]func(context.Context, *Client) error{
		"stream": func(ctx context.Context, api *Client) error {
			_, err := api.Wait(ctx, "id", nil)
			return err
		},
		"upload": func(ctx context.Context, api *Client) error {
			_, err := api.Upload(ctx, Chunks([]string{"a"}), nil)
			return err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			api := dialHandler(t, func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				_ = connect.NewErrorWriter().Write(w, r, errStoreDown)
			}, "http://anna.invalid")
			api.answered.Store(true)
			var messages []string
			api.notify = func(message string) { messages = append(messages, message) }
			// The first call is cancelled, and the second reaches the client's own timeout.
			for i, limit := range []time.Duration{time.Minute, 2 * reconnectTimeout, time.Minute} {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				err := call(ctx, api)
				cancel()
				if err == nil || len(messages) != i+1 || !strings.HasPrefix(messages[i], "lost the connection") {
					t.Fatalf("%s %d: %v after the messages %q", name, i, err, messages)
				}
			}
		})
	}
}

func TestFailedChunksReadsEveryPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := dialHandler(t, connect.NewUnaryHandlerSimple(op.PipelineOutcomeServiceListFailedChunksProcedure,
			func(_ context.Context, req *operatorv1.ListFailedChunksRequest) (*operatorv1.ListFailedChunksResponse, error) {
				if req.PageSize != 500 {
					t.Errorf("the page size is %d, want the largest", req.PageSize)
				}
				next := map[string]string{"": "b", "b": "c"}[req.PageToken]
				return &operatorv1.ListFailedChunksResponse{Chunks: []*operatorv1.FailedChunk{{Origin: req.PageToken + "."}}, NextPageToken: next}, nil
			}).ServeHTTP, "http://anna.invalid")
		var got strings.Builder
		for chunk, err := range api.FailedChunks(t.Context(), "id") {
			if err != nil {
				t.Fatal(err)
			}
			got.WriteString(chunk.Origin)
		}
		if got.String() != ".b.c." {
			t.Errorf("got the origins %q", got.String())
		}
	})
}
