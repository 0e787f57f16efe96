package core

import (
	"context"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/gateway/client"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ReceiveWithRetry calls do for each message of a [client.Stream], until the stream ends or do returns
// true or an error.
func ReceiveWithRetry[T any](ctx context.Context, api *Client, open client.Opener[T], do func(*T) (stop bool, err error)) error {
	for m, err := range client.Stream(ctx, api.Client, open) {
		if err != nil {
			return err
		}
		if stop, err := do(m); stop || err != nil {
			return err
		}
	}
	return nil
}

// WatchAll calls do with the updates of all jobs from now on. After a reconnection it resumes from
// the last log position that it received. An older orchestrator does not report positions, in which
// case the watch restarts.
func (a *App) WatchAll(ctx context.Context, api *Client, do func(*operatorv1.WatchJobsResponse) (stop bool, err error)) error {
	var after *uint64
	return ReceiveWithRetry(ctx, api, func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.WatchJobsResponse], error) {
		if after == nil {
			status, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
			if err != nil {
				return nil, err
			}
			after = &status.Head
		}
		return api.WatchJobs(ctx, &operatorv1.WatchJobsRequest{After: after})
	}, func(res *operatorv1.WatchJobsResponse) (bool, error) {
		stop, err := do(res)
		if res.Position != 0 {
			after = &res.Position
		}
		return stop, err
	})
}
