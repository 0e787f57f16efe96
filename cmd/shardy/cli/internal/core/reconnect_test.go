package core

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
	_, err := Download(t.Context(), &App{Err: &messages}, api, io.Discard, func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.DownloadOutputResponse], error) {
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
				if ExitCode(err) != ExitUnavailable || strings.Count(messages, "the blob store is down") != len(addresses) {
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
