package faults

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestDeletionErasesUploadsOfKilledRun(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	run := exec.CommandContext(t.Context(), site.Binary, "run", echoProgram, "--input", "-", "--chunk-size", "500000")
	run.Env = append(os.Environ(), "SHARDY_ADDRESS="+s.URL(), "XDG_CONFIG_HOME="+s.LogDir)
	input, err := run.StdinPipe()
	s.Must(err)
	s.Must(run.Start())
	// The input stays open. The run uploads the last five chunks, and then waits to learn whether they end the input.
	var files []string
	for i := range 40 {
		chunk := bytes.Repeat([]byte{'A' + byte(i)}, 500_000)
		files = append(files, filepath.Join(storage.BlobDir(s.Dir), blobs.Key(events.NewBlob(chunk).Sum())))
		_, err := input.Write(chunk)
		s.Must(err)
	}
	stored := func() int {
		return len(slices.DeleteFunc(slices.Clone(files), func(name string) bool {
			_, err := os.Stat(name)
			return err != nil
		}))
	}
	var list *operatorv1.ListPipelinesResponse
	s.Poll("all chunks are stored", func() bool {
		list, err = s.Pipelines.ListPipelines(t.Context(), &operatorv1.ListPipelinesRequest{})
		return err == nil && len(list.Pipelines) == 1 && stored() == len(files)
	})
	s.Must(run.Process.Kill())
	_ = run.Wait() // It reports the signal.
	s.MustRun("pipeline", "delete", list.Pipelines[0].Id, "--cancel", "--yes")
	s.Poll("no chunk is stored", func() bool { return stored() == 0 }) // An upload in flight needs a second deletion.
}
