package dataset

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// A tableInput is an input of the network as a table supplies it.
type tableInput struct {
	name  string
	width int // number of columns; 0 if the table decides
}

// A columnSet is the columns of a table, which are identified by their index.
type columnSet struct {
	names []string // nil if the table has no header
	width int      // without the empty columns at the end
	// exact and similar map a name, and its nameKey, to the columns that have it.
	exact, similar map[string][]int
}

func newColumnSet(header []string) *columnSet {
	c := &columnSet{width: filledWidth(header), exact: map[string][]int{}, similar: map[string][]int{}}
	for i, name := range header[:c.width] {
		name = strings.TrimSpace(name)
		c.names = append(c.names, name)
		c.exact[name] = append(c.exact[name], i)
		if key := nameKey(name); key != "" {
			c.similar[key] = append(c.similar[key], i)
		}
	}
	return c
}

// nameKey returns a name without the differences that people and exporters introduce. skl2onnx
// replaces punctuation by underscores, and puts one before a leading digit.
func nameKey(name string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsNumber(r) || r == '+' {
			return unicode.ToLower(r)
		}
		return '_'
	}, canonicalString(name)), "_")
}

// named returns the columns that have the name, or else those that have a similar one.
func (c *columnSet) named(name string) []int {
	if found := c.exact[name]; found != nil {
		return found
	}
	return c.similar[nameKey(name)]
}

// label identifies a column in a message.
func (c *columnSet) label(column int) string {
	if column < len(c.names) && c.names[column] != "" {
		return quote(c.names[column])
	}
	return strconv.Itoa(column + 1)
}

func (c *columnSet) labels(columns []int) string {
	return listOf(len(columns), func(i int) string { return c.label(columns[i]) })
}

// except returns all columns but the given ones.
func (c *columnSet) except(columns ...int) (rest []int) {
	excluded := map[int]bool{}
	for _, i := range columns {
		excluded[i] = true
	}
	for i := range c.width {
		if !excluded[i] {
			rest = append(rest, i)
		}
	}
	return rest
}

// hasRowIndex reports whether the first column is the row index that pandas and R write.
func (c *columnSet) hasRowIndex() bool {
	return len(c.names) > 1 && (c.names[0] == "" || c.names[0] == "Unnamed: 0")
}

// positionRange matches a position or a range of positions in a flag.
var positionRange = regexp.MustCompile(`^(\d{1,9})(?:-(\d{1,9}))?$`)

// resolve returns the columns that an element of a flag's value selects.
func (c *columnSet) resolve(flag, text string) ([]int, error) {
	found := c.exact[text]
	m := positionRange.FindStringSubmatch(text)
	if m == nil {
		found = c.named(text)
	}
	switch {
	case len(found) == 1:
		return found, nil
	case len(found) > 1:
		return nil, fmt.Errorf("%s: %d columns are named %s: give the position of one", flag, len(found), quote(text))
	case m == nil && c.names == nil:
		return nil, fmt.Errorf("%s: the table has no header, so give a position instead of %s", flag, quote(text))
	case m == nil || m[2] == "" && slices.ContainsFunc(c.names, positionRange.MatchString):
		// If names are numbers, a position among them would be mistaken for a name.
		return nil, fmt.Errorf("%s: there is no column %s; the columns are %s", flag, quote(text), c.labels(c.except()))
	}
	first, _ := strconv.Atoi(m[1])
	last := first
	if m[2] != "" {
		last, _ = strconv.Atoi(m[2])
	}
	if first < 1 || last < first || last > c.width {
		return nil, fmt.Errorf("%s %s: want positions from 1 to %d", flag, text, c.width)
	}
	for i := first; i <= last; i++ {
		found = append(found, i-1)
	}
	return found, nil
}

// ofInput returns the columns that are named after an input: NAME, or NAME_0, NAME_1 and so on. It
// returns nil unless all of them exist.
func (c *columnSet) ofInput(in tableInput) (columns []int, err error) {
	for i := 0; in.width == 0 || i < in.width; i++ {
		name := in.name + "_" + strconv.Itoa(i)
		if i == 0 && in.width <= 1 && c.named(in.name) != nil {
			name, in.width = in.name, 1
		}
		switch found := c.named(name); {
		case len(found) > 1:
			return nil, fmt.Errorf("columns %s all match input %q: choose one with --columns", c.labels(found), in.name)
		case found != nil:
			columns = append(columns, found[0])
		case in.width == 0:
			return columns, nil
		default:
			return nil, nil
		}
	}
	return columns, nil
}

// namesInputs reports whether the cells of a row name columns for all inputs.
func namesInputs(cells []string, inputs []tableInput) bool {
	c := newColumnSet(cells)
	return !slices.ContainsFunc(inputs, func(in tableInput) bool {
		columns, err := c.ofInput(in)
		return columns == nil && err == nil
	})
}

// An assignment says which columns supply each input.
type assignment struct {
	inputs [][]int
	id     int // the column of --id-column, or -1
	notes  []string
}

// assign matches the columns to the inputs.
func (c *columnSet) assign(inputs []tableInput, o TableOptions) (a assignment, err error) {
	a.id = -1
	if o.IDColumn != "" {
		found, err := c.resolve("--id-column", o.IDColumn)
		if err != nil {
			return a, err
		}
		if len(found) > 1 {
			return a, fmt.Errorf("--id-column %s: want one column", o.IDColumn)
		}
		a.id = found[0]
	}
	if len(o.Columns) > 0 {
		a.inputs, err = c.assignSelected(inputs, o.Columns)
		return a, err
	}
	var unmatched []string
	if a.inputs, unmatched, err = c.assignByName(inputs); err != nil {
		return a, err
	}
	if unmatched != nil {
		if c.names != nil && len(inputs) > 1 {
			return a, fmt.Errorf("no column is named after %s; the columns are %s: rename them, or list the columns for %s in that order with --columns",
				listNames(unmatched), c.labels(c.except()), formatInputs(inputs))
		}
		return a, c.assignRemaining(&a, inputs)
	}
	if unused := c.except(append(slices.Concat(a.inputs...), a.id)...); unused != nil {
		a.notes = append(a.notes, "ignoring the columns that match no input: "+c.labels(unused))
	}
	return a, nil
}

// assignByName returns the columns of each input, and the inputs that have none.
func (c *columnSet) assignByName(inputs []tableInput) (columns [][]int, unmatched []string, err error) {
	owners := map[int]string{}
	for _, in := range inputs {
		found, err := c.ofInput(in)
		if err != nil {
			return nil, nil, err
		}
		if columns = append(columns, found); found == nil {
			unmatched = append(unmatched, in.name)
		}
		for _, i := range found {
			if owner, taken := owners[i]; taken {
				return nil, nil, fmt.Errorf("column %s matches both input %q and input %q: use --columns", c.label(i), owner, in.name)
			}
			owners[i] = in.name
		}
	}
	return columns, unmatched, nil
}

// assignRemaining gives the inputs all columns in order, except for the id and the row index.
func (c *columnSet) assignRemaining(a *assignment, inputs []tableInput) (err error) {
	columns := c.except(a.id)
	if c.hasRowIndex() && a.id != 0 {
		columns = columns[1:]
		a.notes = append(a.notes, "ignoring column 1, which has no name, as a row index")
	}
	if a.inputs, err = divide(columns, inputs); err != nil {
		if c.names == nil {
			return fmt.Errorf("the table has %s, but %w: select them by position with --columns or --id-column", phrase.Count(len(columns), "column"), err)
		}
		return fmt.Errorf("the table has %s (%s), but %w: select them with --columns, or set one aside with --id-column", phrase.Count(len(columns), "column"), c.labels(columns), err)
	}
	switch {
	case len(inputs) > 1:
		a.notes = append(a.notes, "there is no header, so the columns supply the inputs in this order: "+formatInputs(inputs))
	case c.names != nil:
		a.notes = append(a.notes, fmt.Sprintf("the columns for input %q are, in this order: %s", inputs[0].name, c.labels(columns)))
	}
	return nil
}

// assignSelected gives the inputs the columns of --columns: by name if those are the columns that
// are named after several inputs, and otherwise in order.
func (c *columnSet) assignSelected(inputs []tableInput, selection []string) ([][]int, error) {
	var selected []int
	for _, text := range selection {
		found, err := c.resolve("--columns", strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		selected = append(selected, found...)
	}
	sorted := slices.Sorted(slices.Values(selected))
	for i := 1; i < len(sorted); i++ {
		if sorted[i] == sorted[i-1] {
			return nil, fmt.Errorf("--columns: column %s is selected twice", c.label(sorted[i]))
		}
	}
	byName, unmatched, err := c.assignByName(inputs)
	if err == nil && unmatched == nil && len(inputs) > 1 && slices.Equal(sorted, slices.Sorted(slices.Values(slices.Concat(byName...)))) {
		return byName, nil
	}
	columns, err := divide(selected, inputs)
	if err != nil {
		return nil, fmt.Errorf("--columns selects %s, but %w", phrase.Count(len(selected), "column"), err)
	}
	for i, own := range byName {
		for j, given := range columns {
			if i != j && len(own) == 1 && slices.Contains(given, own[0]) {
				return nil, fmt.Errorf("--columns would give column %s to input %q: list the columns in the order %s", c.label(own[0]), inputs[j].name, formatInputs(inputs))
			}
		}
	}
	return columns, nil
}

// divide gives each input as many columns as it needs, in order.
func divide(columns []int, inputs []tableInput) (parts [][]int, err error) {
	if len(inputs) == 1 && inputs[0].width == 0 && len(columns) > 0 {
		return [][]int{columns}, nil
	}
	want := 0
	for _, in := range inputs {
		if in.width == 0 {
			return nil, fmt.Errorf("the width of input %q is not known (see --size)", in.name)
		}
		want += in.width
	}
	if want != len(columns) {
		return nil, fmt.Errorf("the network expects %d for %s", want, formatInputs(inputs))
	}
	for _, in := range inputs {
		parts, columns = append(parts, columns[:in.width]), columns[in.width:]
	}
	return parts, nil
}

func formatInputs(inputs []tableInput) string {
	return listOf(len(inputs), func(i int) string { return quote(inputs[i].name) })
}
