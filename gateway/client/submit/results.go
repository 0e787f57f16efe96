package submit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"iter"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/gateway/client"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// watchResults is like Client.Results for any request, whose cursor it advances.
func watchResults(
	ctx context.Context, api *Remote, req *operatorv1.WatchResultsRequest,
) iter.Seq2[*operatorv1.ChunkResult, error] {
	open := func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.WatchResultsResponse], error) {
		return api.WatchResults(ctx, req)
	}
	return func(yield func(*operatorv1.ChunkResult, error) bool) {
		for res, err := range client.Stream(ctx, api.Client, open) {
			if err != nil {
				yield(nil, err)
				return
			}
			req.Cursor = max(req.Cursor, res.Cursor)
			for _, result := range res.Results {
				if !yield(result, nil) {
					return
				}
			}
		}
	}
}

// readResult returns the output of a chunk that has one.
func readResult(ctx context.Context, api *Remote, r *operatorv1.ChunkResult) ([]byte, error) {
	if uint64(len(r.Data)) == r.Output.Size {
		return r.Data, nil
	}
	var data bytes.Buffer
	_, err := client.Download(ctx, api.Client, &data, func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.DownloadResultResponse], error) {
		return api.DownloadResult(ctx, &operatorv1.DownloadResultRequest{Id: r.Job})
	}, (*operatorv1.DownloadResultResponse).GetData)
	if unlessReason(err, "UNDECIDED") != nil {
		return nil, err
	}
	if sum := sha256.Sum256(data.Bytes()); !bytes.Equal(sum[:], r.Output.Sha256) {
		return nil, contentError{fmt.Errorf("the verdict of job %s has changed: download the output again", r.Job)}
	}
	return data.Bytes(), nil
}
