// Package sweep turns parameters into the chunks of a pipeline. Package tasktable turns its outputs into a table.
//
// A task's chunk depends only on its values, and not on its position or on the order of the parameters, so that a sweep
// with more values reuses the verdicts of an earlier one. Tasks are derived from their numbers when they are needed.
// Rows and outputs wait in temporary files, so the memory grows by only a few words for each task.
//
// Errors name the flags of "shardy run".
//
// This package is not offered to other programs, and may change in any release.
package sweep

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/projections/tasktable"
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
	Dir     string
	IsTable bool // the axis is that of --params
}

// A Grid is the product of its axes. The last axis varies fastest.
type Grid struct {
	Names []string
	Len   int
	axes  []Axis
	local []bool // by parameter; see KeepLocal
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
	g.local = make([]bool, len(g.Names))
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

// KeepLocal keeps the named parameters on this machine. They are only in the result of [Grid.All].
func (g *Grid) KeepLocal(names []string) error {
	for _, name := range names {
		if !g.isColumn(name) {
			return fmt.Errorf("--local-column %s: want the name of a column of --params", name)
		}
		g.local[slices.Index(g.Names, name)] = true
	}
	return nil
}

func (g *Grid) isColumn(name string) bool {
	return slices.ContainsFunc(g.axes, func(a Axis) bool { return a.IsTable && slices.Contains(a.Names, name) })
}

// withoutLocal returns those of the texts whose parameters are sent. The first text belongs to the given parameter.
func (g *Grid) withoutLocal(first int, texts []string) (sent []string) {
	for i, text := range texts {
		if !g.local[first+i] {
			sent = append(sent, text)
		}
	}
	return sent
}

// All returns the tasks with all their parameters.
func (g *Grid) All() tasktable.Tasks {
	return tasktable.Tasks{Names: g.Names, Len: g.Len, Values: g.Values}
}

// Sent returns the tasks with the parameters that may leave this machine.
func (g *Grid) Sent() tasktable.Tasks {
	return tasktable.Tasks{Names: g.withoutLocal(0, g.Names), Len: g.Len, Values: func(task int) ([]string, error) {
		values, err := g.Values(task)
		return g.withoutLocal(0, values), err
	}}
}

// Describe names a task by the values that are sent.
func (g *Grid) Describe(task int) string { return Describe(g.Sent(), task) }

// Describe names a task by its values, for example "rate=0.1 seed=3".
func Describe(tasks tasktable.Tasks, task int) string {
	values, err := tasks.Values(task)
	if err != nil || len(values) == 0 {
		return fmt.Sprint("task ", task)
	}
	for i, v := range values {
		values[i] = tasks.Names[i] + "=" + safetext.QuoteShell(phrase.Clip(v, 100))
	}
	return strings.Join(values, " ")
}
