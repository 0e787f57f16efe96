package client

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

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

func TestFailedChunksReadsEveryPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := dialHandler(t, connect.NewUnaryHandlerSimple(op.PipelineOutcomeServiceListFailedChunksProcedure,
			func(_ context.Context, req *operatorv1.ListFailedChunksRequest) (*operatorv1.ListFailedChunksResponse, error) {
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
