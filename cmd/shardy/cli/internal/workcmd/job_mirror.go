package workcmd

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func jobMirror(a *core.App) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use: "mirror JOB", Short: "Write a job's module and shared data as files for a mirror", Args: cobra.ExactArgs(1),
		Long: "Write a job's module and shared data to DIR/mirror, named by their hashes. Copy DIR to the public bucket or web server\n" +
			"that serve --mirror names. The jobs of a pipeline's stage all have the same files. This needs the role admin.",
		Example: "  shardy job mirror 01k9x2 --dir public",
		RunE: core.RunWithID(a, (*core.Client).ResolveJob, func(ctx context.Context, api *core.Client, id string) error {
			if dir == "" {
				return core.Usagef("--dir is required")
			}
			res, err := api.GetJob(ctx, &operatorv1.GetJobRequest{Id: id})
			if err != nil {
				return err
			}
			spec := res.GetJob().GetSpec()
			if spec.GetPool() != "" {
				return core.Usagef("job %s belongs to pool %s, whose content must not be on a mirror", id, spec.GetPool())
			}
			for _, ref := range append(spec.GetShared(), &eventv1.BlobRef{Sha256: spec.GetModule()}) {
				if err := writeMirrorFile(ctx, api, filepath.Join(dir, mirror.Path), ref.GetSha256()); err != nil {
					return err
				}
			}
			return ReportDone(a, nil, id, "written")
		}),
	}
	c.Flags().StringVar(&dir, "dir", "", "directory that corresponds to the mirror's URL; it is created if necessary")
	return c
}

func writeMirrorFile(ctx context.Context, api *core.Client, dir string, sum []byte) error {
	res, err := api.ReadBackupContent(ctx, &operatorv1.ReadBackupContentRequest{Sha256: [][]byte{sum}})
	if err != nil {
		return err
	}
	if len(res.Blobs) == 0 || !res.Blobs[0].Found {
		return fmt.Errorf("the content %x was deleted or is damaged; submit the work again", sum)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return submit.WriteFile(ctx, filepath.Join(dir, hex.EncodeToString(sum)), res.Blobs[0].Data)
}
