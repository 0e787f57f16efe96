package submit

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit/internal/credential"
)

// A CredentialAction says what happens if a run would send what looks like a credential. The zero value means
// [CredentialsWarn].
type CredentialAction string

const (
	CredentialsWarn   CredentialAction = "warn"   // send it with a warning
	CredentialsRefuse CredentialAction = "refuse" // refuse the run, and search all of a large input
	CredentialsSend   CredentialAction = "send"   // do not search, and omit no file of a package
)

// examine searches all that a run sends for credentials, before any of it is uploaded. It reads the finished modules and
// chunks, so it does not depend on the flags by which a value has got there.
func (b *Batch) examine(ctx context.Context, ws *Workspace, api *Remote, f *Request) error {
	if f.Credentials == CredentialsSend {
		return nil
	}
	search := &credential.Search{Thorough: f.Credentials == CredentialsRefuse}
	stages := b.stages(f)
	for _, stage := range stages {
		if stage.script != nil && !f.DryRun { // The runtime determines which packages are sent.
			if err := stage.script.chooseRuntime(ctx, ws, api); err != nil {
				return err
			}
		}
	}
	defer ws.Waiting("the search for credentials")()
	if f.Canary != "" {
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
	ws.Warn(fmt.Sprintf("%s sends %s; --credentials refuse prevents such runs", filepath.Base(b.File), describeFindings(search)))
	return nil
}

func describeFindings(search *credential.Search) string {
	return "what looks like a credential, and workers can read all that is sent: " + firstNames(search.Findings)
}

func (b *Batch) refusal(search *credential.Search) error {
	return Refusedf("%s would send %s; remove it, or set --credentials warn", filepath.Base(b.File), describeFindings(search))
}

// examineChunks reads only the first chunk of a pipe. See guarded for the others.
func (b *Batch) examineChunks(ctx context.Context, search *credential.Search) error {
	if b.pipe != nil {
		search.Bulk("", b.pipe.first, "the input")
		return nil
	}
	i := 0
	for chunk := range b.forClient() {
		if b.tasks == nil && !search.WantsBulk() {
			break
		}
		if err := cmp.Or(b.examineChunk(i, chunk, search), context.Cause(ctx)); err != nil {
			return err
		}
		i++
	}
	return nil
}

func (b *Batch) examineChunk(i int, chunk client.Chunk, search *credential.Search) error {
	name, where := "", cmp.Or(chunk.Origin, "the input")
	if b.Names != nil {
		name, where = chunk.Origin, "the input "+chunk.Origin
	}
	switch {
	case chunk.Source != nil && b.tasks != nil:
		return search.LargeTask(b.tasks, i)
	case chunk.Source != nil:
		return search.Large(name, chunk.Source, int64(chunk.Size), where)
	}
	data, err := chunk.Read()
	switch {
	case err != nil:
		return err
	case b.tasks != nil:
		return search.Task(data)
	}
	search.Bulk(name, data, where)
	return nil
}

// guarded refuses each chunk of a pipe that has a credential when it is read, if the flags say so.
func (b *Batch) guarded(chunks iter.Seq[client.Chunk], f *Request) iter.Seq[client.Chunk] {
	if b.pipe == nil || f.Credentials != CredentialsRefuse {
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
	for _, name := range slices.Sorted(maps.Keys(s.req.smallShared)) {
		data, err := s.req.smallShared[name].read()
		if err != nil {
			return err
		}
		search.Data(name, data)
	}
	for i := 0; i < s.req.SharedData.Count() && search.WantsBulk() && len(search.Findings) == 0; i++ {
		part, err := s.req.SharedData.Chunk(i)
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
