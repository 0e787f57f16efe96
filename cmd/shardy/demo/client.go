package demo

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// client bundles the clients of the operator API's services.
type client struct {
	address   string
	jobs      operatorv1connect.JobServiceClient
	pipelines operatorv1connect.PipelineServiceClient
	inputs    operatorv1connect.PipelineInputServiceClient
	modules   operatorv1connect.ModuleServiceClient
	events    operatorv1connect.EventServiceClient
	workers   operatorv1connect.WorkerServiceClient
	ledger    operatorv1connect.LedgerServiceClient
	system    operatorv1connect.SystemServiceClient
}

func newClient(address string) *client {
	return &client{
		address:   address,
		jobs:      operatorv1connect.NewJobServiceClient(http.DefaultClient, address),
		pipelines: operatorv1connect.NewPipelineServiceClient(http.DefaultClient, address),
		inputs:    operatorv1connect.NewPipelineInputServiceClient(http.DefaultClient, address),
		modules:   operatorv1connect.NewModuleServiceClient(http.DefaultClient, address),
		events:    operatorv1connect.NewEventServiceClient(http.DefaultClient, address),
		workers:   operatorv1connect.NewWorkerServiceClient(http.DefaultClient, address),
		system:    operatorv1connect.NewSystemServiceClient(http.DefaultClient, address),
		ledger:    operatorv1connect.NewLedgerServiceClient(http.DefaultClient, address),
	}
}

// submit validates the workload's module, uploads its chunks and submits its pipeline.
func (d *session) submit(ctx context.Context, p *workload) error {
	chunks := p.program.Chunks()
	module, err := d.client.modules.AdmitModule(ctx, &operatorv1.AdmitModuleRequest{
		Module: examples.Module(p.program.Module()), Canary: canary(chunks[0]),
	})
	if err != nil {
		return fmt.Errorf("validate module: %w", err)
	}
	refs := make([]*eventv1.BlobRef, len(chunks))
	for i, c := range chunks {
		r, err := d.client.modules.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: c})
		if err != nil {
			return fmt.Errorf("store chunk %d: %w", i, err)
		}
		refs[i] = r.Ref
	}
	res, err := d.client.pipelines.SubmitPipeline(ctx, &operatorv1.SubmitPipelineRequest{
		Chunks: refs,
		Spec: &eventv1.PipelineSpec{
			Name: p.title, NoReuse: true, MoreChunks: p.openInput,
			Stages: []*eventv1.StageSpec{{
				Name: p.program.Module(),
				Template: &eventv1.JobSpec{
					Module: module.Module.Name, FuelLimit: p.program.Fuel(), MinTier: 1,
					Output: &eventv1.OutputSpec{MaxBytes: 1 << 20}, Labels: labels(p.program),
				},
			}},
		},
	})
	if err != nil {
		return err
	}
	p.pipeline, p.chunks = res.Id, len(chunks)
	d.sum.Jobs += len(chunks)
	d.console.printf("%s: submitted %d jobs of module %s as pipeline %s", p.title, len(chunks), p.program.Module(), p.pipeline)
	return nil
}

// labels returns the job labels that make the dashboard preview an image's outputs as tiles.
func labels(program examples.Program) []*eventv1.Label {
	if _, ok := program.(examples.Picture); !ok {
		return nil
	}
	return []*eventv1.Label{{Key: dashboard.PreviewLabel, Value: dashboard.PreviewTiles}}
}

// canary returns chunk as the input for the module's trial run, or nil if it exceeds the API's size
// limit.
func canary(chunk []byte) []byte {
	if len(chunk) > 64<<10 {
		return nil
	}
	return chunk
}

// collect downloads a pipeline's output, splits it by chunk and assembles the workload's result.
func (d *session) collect(ctx context.Context, p *workload) error {
	stream, err := d.client.pipelines.DownloadOutput(ctx, &operatorv1.DownloadOutputRequest{Id: p.pipeline})
	if err != nil {
		return err
	}
	defer stream.Close()
	var all bytes.Buffer
	for stream.Receive() {
		all.Write(stream.Msg().Data)
	}
	if err := stream.Err(); err != nil {
		return err
	}
	p.output = all.Bytes()
	outputs, err := splitOutput(p.output, p.program.OutputSizes())
	if err != nil {
		return err
	}
	p.assembled, err = p.program.Assemble(outputs)
	return err
}

func splitOutput(data []byte, sizes []int) ([][]byte, error) {
	outputs := make([][]byte, len(sizes))
	for i, n := range sizes {
		if n > len(data) {
			return nil, fmt.Errorf("%w: output is truncated in chunk %d", ErrWrong, i)
		}
		outputs[i], data = data[:n], data[n:]
	}
	if len(data) > 0 {
		return nil, fmt.Errorf("%w: output has %d extra bytes", ErrWrong, len(data))
	}
	return outputs, nil
}

// saveResults writes the image to a file and records the neural network's accuracy.
func (d *session) saveResults(workloads []*workload) error {
	for _, p := range workloads {
		switch program := p.program.(type) {
		case examples.Picture:
			png, err := program.PNG(p.assembled)
			if err != nil {
				return err
			}
			d.sum.Picture = filepath.Join(d.dir, "picture.png")
			if err := os.WriteFile(d.sum.Picture, png, 0o644); err != nil {
				return err
			}
		case examples.CNN:
			var err error
			if d.sum.Accuracy, err = program.Accuracy(p.assembled); err != nil {
				return err
			}
		}
	}
	return nil
}
