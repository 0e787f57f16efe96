package submit

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"connectrpc.com/connect"
	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A requestChoice says how a computation's pipeline relates to those of other commands.
type requestChoice struct {
	id     string
	shared bool // a command with the same work gets the same ID while the pipeline runs
	joined bool // another command has submitted the pipeline
	// maxFailures is the command's own tolerance. That of a shared pipeline may be higher after a resumption.
	maxFailures uint32
	// storesTables is false if the orchestrator, or a member of its cluster, is of an earlier release.
	storesTables bool
}

// outlives reports whether a pipeline must continue although this command has failed to complete its input. Another
// command may be feeding it, and would meet only the faults of the input itself.
func (r requestChoice) outlives(ctx context.Context, cause error) bool {
	interrupted := ctx.Err() != nil || readerHasLeft(cause) || isUnavailable(cause)
	return r.joined || r.shared && interrupted
}

// chooseRequest returns the request for a spec, which joins the tenant's equal running pipeline if there is one.
func (c *computation) chooseRequest(ctx context.Context, spec *eventv1.PipelineSpec) (requestChoice, error) {
	own := requestChoice{id: c.api.RequestID(spec.RequestId)}
	// A key serves only to find a candidate, which the orchestrator then compares in full, so a fast hash is enough.
	h := xxhash.New()
	shares := spec.RequestId == "" && !spec.NoReuse && c.isIdentifiable()
	if shares {
		if err := c.identify(ctx, h, spec); err != nil {
			return own, err
		}
	} else if !c.req.hasTable() {
		return own, nil
	}
	res, err := c.api.FindRun(ctx, &operatorv1.FindRunRequest{Tenant: spec.Tenant, Key: h.Sum(nil)})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return own, nil
	}
	own.storesTables = res.GetStoresTables()
	if err != nil || !shares {
		return own, err
	}
	if res.Stopped != "" {
		c.ws.Logf("resuming pipeline %s, which has the same work, so that its chunks keep their progress; --no-reuse starts again", res.Stopped)
		_, err = c.api.ResumePipeline(ctx, &operatorv1.ResumePipelineRequest{Id: res.Stopped})
	}
	shared := requestChoice{id: res.RequestId, shared: true, joined: res.Running, maxFailures: spec.MaxFailures, storesTables: res.StoresTables}
	return shared, unlessReason(err, "PIPELINE_NOT_RESUMABLE") // Another command may just have resumed it.
}

// checkTolerance refuses the output of a shared pipeline that has completed without more chunks than the command allows.
func (c *computation) checkTolerance(ctx context.Context) error {
	res, err := c.api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: c.result.ID})
	if err != nil || res.Pipeline.Failed <= c.choice.maxFailures {
		return err
	}
	return Failedf(
		"%s failed, but this command tolerates %d: pipeline %s was resumed with a higher --max-failures; add that flag to accept such an output",
		phrase.Count(int(res.Pipeline.Failed), "chunk"), c.choice.maxFailures, c.result.ID,
	)
}

// isRereadable reports whether the chunks can be read again without decompressing or converting anything.
func (p *Chunks) isRereadable() bool { return p.pipe == nil && p.Load == nil }

// isIdentifiable reports whether the whole input is known before it is uploaded, which that of a long pipe is not.
func (c *computation) isIdentifiable() bool {
	input := c.req.Input
	return c.batch.isRereadable() || c.req.words != nil && sourceName(input) != "" && (isRegular(input) || isDir(input))
}

// identify writes all that defines the work to h.
func (c *computation) identify(ctx context.Context, h io.Writer, spec *eventv1.PipelineSpec) error {
	defer c.ws.Waiting("the input to be compared with running pipelines")()
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(withoutDefaultOutputs(spec))
	if err != nil {
		return err
	}
	fmt.Fprintf(h, "%x\n", encoded)
	if !c.batch.isRereadable() {
		return c.identifySources(ctx, h)
	}
	for chunk := range c.batch.submitted(c.req) {
		if chunk.Source != nil {
			fmt.Fprintln(h, chunk.Origin, chunk.Size)
			if _, err := chunk.Copy(ctx, h); err != nil {
				return err
			}
			continue
		}
		data, err := chunk.Read()
		if err := cmp.Or(context.Cause(ctx), err); err != nil {
			return err
		}
		fmt.Fprintln(h, chunk.Origin, len(data))
		h.Write(data)
	}
	return nil
}

// identifySources writes the command and the files from which the chunks derive to h.
func (c *computation) identifySources(ctx context.Context, h io.Writer) error {
	fmt.Fprintf(h, "%q %v %v %v\n", c.req.words, c.req.repeated, c.batch.Sizes, c.batch.largest())
	for _, name := range c.ws.Files.InputNames() {
		if !isRegular(name) {
			continue
		}
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		stop := context.AfterFunc(ctx, func() { file.Close() })
		size, err := io.Copy(h, file)
		stop()
		if err := cmp.Or(context.Cause(ctx), err, file.Close()); err != nil {
			return err
		}
		fmt.Fprintln(h, name, size)
	}
	return nil
}

// attachCommand returns the command that waits for this pipeline and writes its files, even after the pipeline has
// ended. It returns "" if "pipeline output" can write them. The command has any further flags.
func (c *computation) attachCommand(flags ...string) string {
	if !c.req.hasTable() && (c.req.Recorder == nil || c.req.Typed.File == "") {
		return ""
	}
	return c.req.Typed.line(c.ws, []string{"detach", "request-id", "timeout"}, append([]string{"--request-id", c.choice.id}, flags...)...)
}
