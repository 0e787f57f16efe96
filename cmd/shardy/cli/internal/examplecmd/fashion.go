package examplecmd

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"image/png"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/gateway/client/inference"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// fashionChunks is the number of chunks of the fashion example. It keeps the chunks small enough
// for slow workers to get some too.
const fashionChunks = 10

// runFashion classifies the images of the cnn8 example with the equivalent ONNX network, as the
// infer command would, and checks that the scores equal the expected output of cnn8.
func runFashion(ctx context.Context, a *core.App, api *core.Client, f submit.Request, to string) error {
	images, err := examples.Photographs()
	if err != nil {
		return err
	}
	n, err := inference.NewNetwork(a.Workspace(), "fashion.onnx", examples.Fashion, inference.NetworkOptions{})
	if err != nil {
		return err
	}
	s := &dataset.Samples{Count: len(images), MaxPerChunk: len(images) / fashionChunks, Read: func(at, count int) (all []byte, err error) {
		for _, p := range images[at : at+count] {
			all = append(all, p.Pix...)
		}
		return all, nil
	}}
	var scores []byte
	identity := &plan.Pixels{Axis: 1, By: []float32{1}, Shift: []float32{0}}
	ws, remote := a.Workspace(), workcmd.Remote(a, api)
	done, err := inference.ComputeNetwork(ctx, ws, remote, n, identity, f, s, func(_ int, numbers []float32) error {
		for _, x := range numbers {
			scores = binary.LittleEndian.AppendUint32(scores, uint32(int32(x)))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return showExample(ctx, a, runResult{ID: done.ID, Example: "fashion", Chunks: done.Chunks, Output: to, Checks: done.Checks}, examples.NewCNN(false), scores, true)
}

// ExportedNetwork is the --json output of "example export fashion".
type ExportedNetwork struct {
	Model   string `json:"model"`
	Input   string `json:"input"`
	Classes string `json:"classes"`
	Run     string `json:"run"`
}

// SmallSampleCount is the number of images that "example export fashion" writes without --full.
const SmallSampleCount = 200

func exportFashion(ctx context.Context, a *core.App, dir string, full bool) error {
	images, err := examples.Photographs()
	if err != nil {
		return err
	}
	if !full {
		images = images[:SmallSampleCount]
	}
	name := filepath.Join(dir, "fashion")
	e := ExportedNetwork{Model: name + ".onnx", Input: name, Classes: name + ".txt"}
	e.Run = a.Workspace().CommandLine("infer %s --input %s --classes %s -o %s.csv", e.Model, e.Input, e.Classes, name)
	if err := os.MkdirAll(e.Input, 0o755); err != nil {
		return err
	}
	for _, p := range images {
		var b bytes.Buffer
		if err := png.Encode(&b, p); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(e.Input, p.Name+".png"), b.Bytes(), 0o644); err != nil {
			return err
		}
	}
	if err := a.Workspace().WriteOutput(ctx, e.Classes, []byte(strings.Join(examples.Garments, "\n")+"\n")); err != nil {
		return err
	}
	if err := a.Workspace().WriteOutput(ctx, e.Model, examples.Fashion); err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(e)
	}
	return a.PrintFields("network", e.Model, "images", fmt.Sprintf("%d in %s", len(images), e.Input), "run it", e.Run)
}
