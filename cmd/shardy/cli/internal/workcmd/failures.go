package workcmd

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func pipelineFailures(a *core.App) *cobra.Command {
	var p core.Paging
	c := &cobra.Command{
		Use: "failures PIPELINE", Short: "List the failed chunks of a pipeline with their input and standard error", Args: cobra.ExactArgs(1),
		Example: "  shardy pipeline failures 01k9x2",
		RunE: core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
			rows, next, err := core.FetchPages(ctx, p, func(ctx context.Context, size uint32, token string) ([]*operatorv1.FailedChunk, string, error) {
				res, err := api.ListFailedChunks(ctx, &operatorv1.ListFailedChunksRequest{Id: id, PageSize: size, PageToken: token})
				return res.GetChunks(), res.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return core.PrintList(a, "failed_chunks", rows, next, "STAGE CHUNK INPUT JOB CAUSE STDERR", func(c *operatorv1.FailedChunk) []any {
				stderr, stdout := link.SplitErrors(c.Stderr)
				text := strings.TrimRight(cmp.Or(stderr, stdout), "\r\n")
				return []any{c.Stage + 1, c.Chunk, c.Origin, c.Job, c.Cause, text[strings.LastIndexByte(text, '\n')+1:]}
			})
		}),
	}
	p.AddFlags(c)
	return c
}
