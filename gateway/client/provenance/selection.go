package provenance

import (
	"cmp"
	cryptorand "crypto/rand"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// draw marks size of the chunks, uniformly at random. The author of a statement cannot predict which.
func draw(chunks, size int) []bool {
	var seed [32]byte
	cryptorand.Read(seed[:])
	drawn := make([]bool, chunks)
	for _, i := range rand.New(rand.NewChaCha8(seed)).Perm(chunks)[:size] {
		drawn[i] = true
	}
	return drawn
}

// choose marks the chunks to compute: the sample, the omitted chunks and those that the user has named. Only the sample
// counts for the bound. Omissions get more attention, because dropping a few inconvenient results is the easiest forgery.
func (v *verifier) choose(claimed []Output) ([]bool, error) {
	chosen := draw(len(claimed), v.report.Checked)
	add := func(chunk int) {
		if !chosen[chunk] {
			chosen[chunk] = true
			v.report.Additional++
		}
	}
	named, err := v.namedChunks()
	for _, chunk := range named {
		add(chunk)
	}
	var omitted []int
	for chunk, output := range claimed {
		if output.Failure != "" && !chosen[chunk] {
			omitted = append(omitted, chunk)
		}
	}
	n := min(len(omitted), cmp.Or(int(v.options.Sample), len(omitted)))
	for i, drawn := range draw(len(omitted), n) {
		if drawn {
			add(omitted[i])
		}
	}
	if n < len(omitted) {
		v.report.Unchecked = append(v.report.Unchecked, phrase.Count(len(omitted)-n, "omitted chunk")+"; without --sample, all are computed")
	}
	return chosen, err
}

// namedChunks returns the chunks of Options.Chunks and Options.Where.
func (v *verifier) namedChunks() (chunks []int, err error) {
	for _, chunk := range v.options.Chunks {
		if chunk >= uint(v.report.Chunks) {
			return nil, Uncheckedf("--chunk %d: want 0 to %d", chunk, v.report.Chunks-1)
		}
		chunks = append(chunks, int(chunk))
	}
	if len(v.options.Where) == 0 {
		return chunks, nil
	}
	tasks := v.work.Tasks
	for task := range min(tasks.Len, v.report.Chunks) {
		values, err := tasks.Values(task)
		if err != nil {
			return nil, err
		}
		excludes := func(condition string) bool {
			name, value, _ := strings.Cut(condition, "=")
			i := slices.Index(tasks.Names, name)
			return i < 0 || values[i] != value
		}
		if !slices.ContainsFunc(v.options.Where, excludes) {
			chunks = append(chunks, task)
		}
	}
	if len(chunks) == len(v.options.Chunks) {
		return nil, Uncheckedf("--where matches no task: want NAME=VALUE, with a sweep's parameter and its value as it was typed")
	}
	return chunks, nil
}
