package inference

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/client/inference/generation"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// minCachePositions is the shortest text for which a job's cache is sized. Runs with short texts thus share one plan.
const minCachePositions = 256

// maxLanguageFile is far above what a job can hold, so that a large model is refused with its needs instead of its size.
const maxLanguageFile = 64 << 30

// largestRow is the most input and output of a chunk, for which a job has memory beside its weights and its cache.
var largestRow = cost{in: generation.MaxInputBytes, out: generation.MaxOutputBytes}

// A LanguageModel is a GGUF file that fits in a job's memory.
type LanguageModel struct {
	model *generation.Model
	// network has the open file and the limit of memory, and one stage once the model is planned.
	network *Network
	// baseMemory is the bytes of memory that a job needs without a cache.
	baseMemory uint64
}

// A LanguageDescription is the --json output of "shardy generate" without prompts.
type LanguageDescription struct {
	Architecture string `json:"architecture"`
	Parameters   int64  `json:"parameters"`
	Context      int    `json:"context"`
	Vocabulary   int    `json:"vocabulary"`
	ChatTemplate bool   `json:"chat_template"`
	MemoryBytes  uint64 `json:"memory_bytes"` // of a job with one text of minCachePositions
}

// OpenLanguageModel reads a model, and refuses one that is not supported. jobMiB is the value of --memory, or 0 for the
// default. The caller must close the result.
func OpenLanguageModel(ws *submit.Workspace, file string, jobMiB uint64) (*LanguageModel, error) {
	files := new(MappedFiles)
	data, err := readModel(ws, files, file, maxLanguageFile)
	if err != nil {
		return nil, err
	}
	m := &LanguageModel{network: &Network{
		file:      file,
		jobMemory: cmp.Or(jobMiB<<20, DefaultJobMemory),
		local:     Runner{Files: files, CacheDir: ws.Cache("compiled")},
	}}
	err = files.Use(func() (err error) {
		m.model, err = generation.NewModel(filepath.Base(file), data)
		return err
	})
	if err == nil {
		err = m.planWithoutCache()
	}
	if err != nil {
		return nil, errors.Join(submit.Refusedf("%s: %w", file, err), files.Close())
	}
	return m, nil
}

// Close closes the model's file and stops its sandboxes.
func (m *LanguageModel) Close() error {
	return errors.Join(m.model.Close(), m.network.local.Close(), m.network.Close())
}

// planWithoutCache sets baseMemory, and checks that a job can hold the model and a short text.
func (m *LanguageModel) planWithoutCache() error {
	if err := m.plan(0); err != nil {
		return err
	}
	s := &m.network.stages[0]
	if size := uint64(s.plan.Size()); size > job.MaxSharedBytes {
		return submit.Refusedf("the weights take %s, but a job can have at most %s: use a smaller model, or one with fewer bits per weight",
			submit.FormatBytes(size), submit.FormatBytes(job.MaxSharedBytes))
	}
	const rounding = 1 << 20 // The cache and the program's memory are rounded up by less than this.
	m.baseMemory = s.jobMemory(largestRow) + rounding
	if needs := m.Describe().MemoryBytes; needs > m.network.jobMemory {
		return &memoryError{needs: needs, has: m.network.jobMemory, limit: link.MaxMemory}
	}
	return nil
}

func (m *LanguageModel) plan(cacheBytes int64) error {
	return m.network.local.Files.Use(func() error {
		p, err := m.model.Plan(cacheBytes)
		if err != nil {
			return err
		}
		_, memory := p.Kind.Shared(p.MemoryBytes)
		m.network.stages = []stage{{plan: p, memory: memory}}
		return nil
	})
}

func (m *LanguageModel) limits() generation.Limits {
	jobMemory := m.network.jobMemory
	return generation.Limits{CacheBytes: int64(jobMemory - m.baseMemory), JobBytes: int64(jobMemory), MaxJobBytes: link.MaxMemory, Fuel: defaultCapacity.job.fuel}
}

// planFor plans the model with a cache for as many of the rows' texts as a job can compute together. The cache is part of
// the plan, so its size is rounded: similar inputs then have the same module and shared data, and reuse each other's chunks.
func (m *LanguageModel) planFor(rows *generation.Rows) error {
	positions := min(max(minCachePositions, int(ceilPowerOfTwo(uint64(rows.Longest)))), m.model.Context)
	texts := min(plan.MaxTexts, int64(ceilPowerOfTwo(uint64(rows.RequestCount))))
	return m.plan(min(texts*m.model.CacheBytes(positions), m.limits().CacheBytes))
}

// Describe returns the properties of the model.
func (m *LanguageModel) Describe() LanguageDescription {
	return LanguageDescription{
		Architecture: m.model.Architecture,
		Parameters:   m.model.Parameters,
		Context:      m.model.Context,
		Vocabulary:   m.model.Vocabulary,
		ChatTemplate: m.model.HasTemplate(),
		MemoryBytes:  m.baseMemory + uint64(m.model.CacheBytes(min(minCachePositions, m.model.Context))),
	}
}

// Fields returns the description as alternating names and values, for a person.
func (d LanguageDescription) Fields() []any {
	template := "no"
	if d.ChatTemplate {
		template = "yes"
	}
	return []any{
		"architecture", d.Architecture,
		"parameters", formatCount(d.Parameters),
		"context", d.Context,
		"vocabulary", d.Vocabulary,
		"chat template", template,
		"least memory", submit.FormatBytes(d.MemoryBytes),
	}
}
