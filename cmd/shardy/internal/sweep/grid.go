// Package sweep turns parameters into the chunks of a pipeline, and its outputs into a table.
//
// A task's chunk depends only on its values, and not on its position or on the order of the parameters, so that a sweep
// with more values reuses the verdicts of an earlier one. Tasks are derived from their numbers when they are needed.
// Rows and outputs wait in temporary files, so the memory grows by only a few words for each task.
//
// Errors name the flags of "shardy run".
package sweep

import (
	"errors"
	"fmt"
	"math/big"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/cmd/internal/quoting"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// MaxTasks is the maximum number of tasks in a sweep.
const MaxTasks = pipeline.MaxStageChunks

var errManyTasks = errors.New("a sweep has at most 1,000,000 tasks: use fewer values, or let each task compute several")

// An Axis is a sequence of values for one parameter, or of rows of values for several.
type Axis struct {
	Names  []string
	Len    int
	Values func(i int) ([]string, error) // must be safe for concurrent use
	// Dir is the directory of the file that has the values, with a final separator, or "".
	Dir string
}

// A Grid is the product of its axes. The last axis varies fastest.
type Grid struct {
	Names []string
	Len   int
	axes  []Axis
}

// NewGrid returns the product of the axes, which has one task if there are none.
func NewGrid(axes []Axis) (*Grid, error) {
	g := &Grid{axes: axes}
	product := big.NewInt(1)
	seen := map[string]bool{}
	for _, axis := range axes {
		product.Mul(product, big.NewInt(int64(axis.Len)))
		for _, name := range axis.Names {
			if seen[name] {
				return nil, fmt.Errorf("two parameters are named %q: rename one, or join their values", name)
			}
			if !utf8.ValidString(name) || strings.ContainsAny(name, "={}\x00") {
				return nil, fmt.Errorf("the name of the parameter %.60q must be text without braces and equals signs", name)
			}
			seen[name] = true
		}
		g.Names = append(g.Names, axis.Names...)
	}
	if product.Cmp(big.NewInt(MaxTasks)) > 0 {
		return nil, fmt.Errorf("the parameters have %s combinations, but %w", product, errManyTasks)
	}
	g.Len = int(product.Int64())
	return g, nil
}

// Values returns the values of a task, in the order of Names.
func (g *Grid) Values(task int) ([]string, error) {
	values := make([]string, 0, len(g.Names))
	period := g.Len
	for _, axis := range g.axes {
		period /= axis.Len
		own, err := axis.Values(task / period % axis.Len)
		if err != nil {
			return nil, err
		}
		values = append(values, own...)
	}
	return values, nil
}

// Describe names a task by its values, for example "rate=0.1 seed=3".
func (g *Grid) Describe(task int) string {
	values, err := g.Values(task)
	if err != nil || len(values) == 0 {
		return fmt.Sprint("task ", task)
	}
	for i, v := range values {
		values[i] = g.Names[i] + "=" + quoting.Shell(phrase.Clip(v, 100))
	}
	return strings.Join(values, " ")
}
