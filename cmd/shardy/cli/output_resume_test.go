//go:build unix

package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// correct replaces the output of a pipeline's first chunk.
func (s *script) correct(ctx context.Context, id, output string) error {
	ref, err := s.world.Blobs.Put(ctx, []byte(output))
	if err != nil {
		return err
	}
	_, err = s.world.Host.Do(ctx, actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: &eventv1.SettleJobs{
		Jobs: []*eventv1.SettledJob{{Verified: true, Corrected: true, Output: &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}}},
	}}})
	return err
}

func TestResumedOutputNoticesACorrection(t *testing.T) {
	t.Parallel()
	s := newParallelScript(t)
	if code := s.runPiped(strings.NewReader("wrong\nlast\n"), io.Discard, "--chunk-size", "6"); code != 0 {
		t.Fatal(s.err)
	}
	id, api := s.onlyPipeline().Id, core.DialAt("root", s.world.URL)
	var interrupted atomic.Bool
	// The first download ends after the first chunk, which is then corrected.
	download := connect.NewServerStreamHandlerSimple(op.PipelineServiceDownloadOutputProcedure,
		func(ctx context.Context, req *operatorv1.DownloadOutputRequest, out *connect.ServerStream[operatorv1.DownloadOutputResponse]) error {
			if !interrupted.Swap(true) {
				err := errors.Join(out.Send(&operatorv1.DownloadOutputResponse{Data: []byte("wrong\n")}), s.correct(ctx, id, "corrected\n"))
				return connect.NewError(connect.CodeUnavailable, err)
			}
			stream, err := api.DownloadOutput(ctx, req)
			if err != nil {
				return err
			}
			defer stream.Close()
			for stream.Receive() {
				if err := out.Send(stream.Msg()); err != nil {
					return err
				}
			}
			return stream.Err()
		})
	address, _ := s.proxyThatAnswers("DownloadOutput", download.ServeHTTP)
	if code := s.shardy([]string{"pipeline", "output", id, "-o", s.path("out"), "--address", address}); code != 0 || s.read("out") != "corrected\nlast\n" {
		t.Errorf("exit %d with the output %q: %s", code, s.read("out"), s.err)
	}
}
