package submit

import (
	"context"

	"github.com/shardy-network/orchestrator/gateway/client"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A Remote is the orchestrator's side of a submission, with the display of the progress there.
type Remote struct {
	*client.Client
	Progress Progress
}

// Progress displays uploads and running pipelines. Several displays may be open at once.
type Progress interface {
	// Upload begins the display of an upload. total is its size in bytes, or 0 if that is unknown.
	Upload(total uint64) UploadProgress
	// Pipeline begins the display of a pipeline. chunks is the size of its whole input, or 0 if that is unknown.
	// estimate is the cost of its bound, if the user has been told that already.
	Pipeline(id string, chunks uint32, estimate string) PipelineProgress
}

// UploadProgress displays one upload. Its methods are called concurrently.
type UploadProgress interface {
	// Add counts n bytes. skipped says that the orchestrator had them already.
	Add(n uint64, skipped bool)
	// Mute stops the updates, because the pipeline's progress is displayed instead.
	Mute()
	// Finish removes the display. It may be called repeatedly.
	Finish()
}

// PipelineProgress displays one pipeline.
type PipelineProgress interface {
	// Wait is like [client.Client.Wait], and updates the display until it returns.
	Wait(ctx context.Context) (*operatorv1.Pipeline, error)
	// WaitForOutput is the same for [client.Client.WaitForOutput].
	WaitForOutput(ctx context.Context) (*operatorv1.Pipeline, error)
	// Note shows a message beside the display. It may be called during Wait.
	Note(text string)
	// AddTokens counts tokens that a language model has computed, so that their rate is displayed. It may be called during Wait.
	AddTokens(n uint64)
}
