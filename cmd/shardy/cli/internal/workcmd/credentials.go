package workcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit/credential"
)

// credentialsFlag is the value of --credentials. The zero value means credentialsWarn.
type credentialsFlag string

const (
	credentialsWarn   credentialsFlag = "warn"
	credentialsRefuse credentialsFlag = "refuse"
	credentialsSend   credentialsFlag = "send"
)

const credentialsUsage = "`action` if the run would send what looks like a credential: " +
	"warn (the default); refuse, which also searches all of a large input; or send, which omits no file of a package"

func (c *credentialsFlag) String() string { return string(*c) }
func (c *credentialsFlag) Type() string   { return "string" }

func (c *credentialsFlag) Set(text string) error {
	*c = credentialsFlag(text)
	if *c != credentialsWarn && *c != credentialsRefuse && *c != credentialsSend {
		return errors.New("want warn, refuse or send")
	}
	return nil
}

// examine searches all that a run sends for credentials, before any of it is uploaded. It reads the finished modules and
// chunks, so it does not depend on the flags by which a value has got there.
func (b *Batch) examine(ctx context.Context, a *core.App, api *core.Client, f *RunFlags) error {
	if f.credentials == credentialsSend {
		return nil
	}
	search := &credential.Search{Thorough: f.credentials == credentialsRefuse}
	stages := b.stages(f)
	for _, stage := range stages {
		if stage.script != nil && !f.dryRun { // The runtime determines which packages are sent.
			if err := stage.script.chooseRuntime(ctx, a, api); err != nil {
				return err
			}
		}
	}
	defer a.Waiting("the search for credentials")()
	if f.canary != "" {
		search.File("", b.Canary, "--canary")
	}
	err := b.examineChunks(ctx, search)
	for i := 0; i < len(stages) && err == nil; i++ {
		err = stages[i].examine(search)
	}
	switch {
	case err != nil || len(search.Findings) == 0:
		return err
	case search.Thorough:
		return b.refusal(search)
	}
	warn(a, fmt.Sprintf("%s sends %s; --credentials refuse prevents such runs", filepath.Base(b.File), describeFindings(search)))
	return nil
}

func describeFindings(search *credential.Search) string {
	return "what looks like a credential, and workers can read all that is sent: " + firstNames(search.Findings)
}

func (b *Batch) refusal(search *credential.Search) error {
	return core.Exitf(core.ExitRefused, "%s would send %s; remove it, or set --credentials warn", filepath.Base(b.File), describeFindings(search))
}

// examineChunks reads only the first chunk of a pipe. See guarded for the others.
func (b *Batch) examineChunks(ctx context.Context, search *credential.Search) error {
	if b.pipe != nil {
		search.Bulk("", b.pipe.first, "the input")
		return nil
	}
	for chunk := range b.forClient() {
		if b.tasks == nil && !search.WantsBulk() {
			break
		}
		data, err := chunk.Read()
		switch {
		case err != nil:
		case b.tasks != nil:
			err = search.Task(data)
		case b.Names != nil:
			search.Bulk(chunk.Origin, data, "the input "+chunk.Origin)
		default:
			search.Bulk("", data, cmp.Or(chunk.Origin, "the input"))
		}
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// guarded refuses each chunk of a pipe that has a credential when it is read, if the flags say so.
func (b *Batch) guarded(chunks iter.Seq[client.Chunk], f *RunFlags) iter.Seq[client.Chunk] {
	if b.pipe == nil || f.credentials != credentialsRefuse {
		return chunks
	}
	return func(yield func(client.Chunk) bool) {
		for chunk := range chunks {
			read := chunk.Read
			chunk.Read = func() ([]byte, error) {
				data, err := read()
				search := &credential.Search{Thorough: true}
				search.Bulk("", data, cmp.Or(chunk.Origin, "the input"))
				if len(search.Findings) > 0 {
					return nil, b.refusal(search)
				}
				return data, err
			}
			if !yield(chunk) {
				return
			}
		}
	}
}

// examine searches the code, the settings and the shared data of a stage that runs a file of the user's.
func (s *batchStage) examine(search *credential.Search) error {
	if script := s.script; script != nil {
		search.Findings = append(search.Findings, script.credentials...)
		search.Add(credential.InSource(script.Data), script.Name)
		search.Command(script.Args, script.Env)
		for _, data := range script.variant.Data {
			search.Data(data.Name, data.Content)
		}
	} else if err := search.Module(s.file, s.module); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(s.flags.smallShared)) {
		data, err := s.flags.smallShared[name].read()
		if err != nil {
			return err
		}
		search.Data(name, data)
	}
	for i := 0; i < s.flags.SharedData.Count() && search.WantsBulk() && len(search.Findings) == 0; i++ {
		part, err := s.flags.SharedData.Chunk(i)
		if err != nil {
			return err
		}
		search.Bulk("", part, "a large file of --data")
	}
	return nil
}

func firstNames(names []string) string {
	const limit = 30
	if len(names) > limit {
		return fmt.Sprintf("%s, and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
	}
	return strings.Join(names, ", ")
}
