package deletion

import (
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// UsingTypes returns the types of the facts for which Uses can return content.
func UsingTypes() []string { return catalog.ContentTypes() }

// Uses returns the content that a fact of the given stream begins to use: some blobs, of which a
// job's input is the first, and a manifest, if any, whose chunks it uses too. A size of 0 may mean
// that the size is unknown.
//
// Every other reference in the log repeats one of these, for the same job or pipeline. For example,
// the job of a chunk takes its module and its input from its pipeline.
func Uses(stream string, fact events.Fact) (blobs []*eventv1.BlobRef, manifest *eventv1.BlobRef) {
	content := catalog.Content(stream, fact)
	return content.Blobs, content.Manifest
}
