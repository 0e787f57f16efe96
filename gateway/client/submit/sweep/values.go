package sweep

import (
	"cmp"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

// A series is one item of a list: a single value or a range.
type series struct {
	count int
	value func(i int) string
}

// foreignList matches lists and ranges as other languages write them.
var foreignList = regexp.MustCompile(`^([\[({][^\])}]*,[^\[({]*[\])}]|[\d.]+([:; ][\d.]+)+|\d{1,3}-\d+)$`)

// ParseParam parses NAME=VALUES. The values are separated by commas, and each is a text, a text in double quotes, or a
// range FIRST..LAST or FIRST..LAST..STEP.
func ParseParam(text string) (Axis, error) { return parseParam(text, checkUnambiguous) }

// ParseFirstParam is [ParseParam] for the commands in the first provenance files, which may have ambiguous values.
func ParseFirstParam(text string) (Axis, error) {
	return parseParam(text, func(string) error { return nil })
}

var (
	numberList = regexp.MustCompile(`^[\[({]?\s*` + looseNumber + `([;\s]+` + looseNumber + `)+\s*[\])}]?$`)
	rangeCall  = regexp.MustCompile(`^([\w.]*\.)?(a?range|seq|seq_len|linspace|logspace)\(`)
)

const looseNumber = `[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?`

// checkUnambiguous refuses an item without quotes that may be several values, or only a part of one.
func checkUnambiguous(item string) error {
	if strings.ContainsAny(item, "\t\r\n") || numberList.MatchString(item) || rangeCall.MatchString(item) {
		return errForeignList
	}
	for _, pair := range []string{"()", "[]", "{}"} {
		if strings.Count(item, pair[:1]) != strings.Count(item, pair[1:]) {
			return fmt.Errorf("%.40q has an unmatched bracket, and every comma separates values: put each such value in double quotes", item)
		}
	}
	return nil
}

var errForeignList = errors.New("write a list as 1,2,3 and a range as 1..5; if this is one value, put it in double quotes")

func parseParam(text string, check func(item string) error) (Axis, error) {
	name, rest, ok := strings.Cut(text, "=")
	if !ok || name == "" || name != strings.TrimSpace(name) {
		return Axis{}, errors.New("want NAME=VALUES, such as rate=0.1,0.2 or seed=1..100")
	}
	if foreignList.MatchString(rest) {
		return Axis{}, errForeignList
	}
	axis := Axis{Names: []string{name}}
	var items []series
	var starts []int
	for more := true; more; rest, more = strings.CutPrefix(rest, ",") {
		item, size, err := parseItem(rest)
		if err == nil && rest[0] != '"' {
			err = check(rest[:size])
		}
		if err != nil {
			return axis, err
		}
		rest = rest[size:]
		items = append(items, item)
		starts = append(starts, axis.Len)
		axis.Len += item.count
		if axis.Len > MaxTasks {
			return axis, errManyTasks
		}
	}
	axis.Values = func(i int) ([]string, error) {
		after, _ := slices.BinarySearch(starts, i+1)
		return []string{items[after-1].value(i - starts[after-1])}, nil
	}
	return axis, nil
}

// Quote returns the item of a list that stands for exactly the given value.
func Quote(value string) string { return `"` + strings.ReplaceAll(value, `"`, `""`) + `"` }

var quotedItem = regexp.MustCompile(`^"((?:[^"]|"")*)"(?:,|$)`)

// parseItem returns the first item of a list and its length in bytes.
func parseItem(list string) (item series, size int, err error) {
	text, _, _ := strings.Cut(list, ",")
	size = len(text)
	switch quoted := quotedItem.FindStringSubmatch(list); {
	case quoted != nil:
		text = strings.ReplaceAll(quoted[1], `""`, `"`)
		size = len(quoted[1]) + len(`""`)
	case strings.HasPrefix(text, `"`):
		return item, 0, errors.New("a quote is misplaced or unclosed: put the whole value in quotes, and double any quote in it")
	case text == "":
		return item, 0, errors.New(`a value is missing: write "" for an empty one`)
	case text != strings.TrimSpace(text):
		return item, 0, fmt.Errorf("%q begins or ends with a space: remove that, or put the value in double quotes", text)
	case strings.Contains(text, "..") && !strings.ContainsAny(text, `/\`):
		item, err = parseRange(text)
		return item, size, err
	}
	return series{count: 1, value: func(int) string { return text }}, size, nil
}

const numberPattern = `([-+]?\d{1,40}(?:\.\d{1,40})?(?:[eE][-+]?\d{1,2})?)`

var (
	rangePattern = regexp.MustCompile(`^` + numberPattern + `\.\.` + numberPattern + `(?:\.\.` + numberPattern + `)?$`)
	paddedNumber = regexp.MustCompile(`^-?0\d+$`)
)

// parseRange computes with fractions, so that 0..1..0.1 has 0.3 and ends with 1. Values have no trailing zeros, and
// thus keep their text when the step becomes finer.
func parseRange(text string) (series, error) {
	match := rangePattern.FindStringSubmatch(text)
	if match == nil {
		return series{}, fmt.Errorf("%q is not a range such as 1..100 or 0..1..0.25: if it is a value, put it in double quotes", text)
	}
	first, _ := new(big.Rat).SetString(match[1])
	last, _ := new(big.Rat).SetString(match[2])
	step, _ := new(big.Rat).SetString(cmp.Or(match[3], "1"))
	span := new(big.Rat).Sub(last, first)
	switch {
	case match[3] == "" && (strings.Contains(match[1]+match[2], ".") || !first.IsInt() || !last.IsInt()):
		return series{}, fmt.Errorf("the range %s needs a step: write FIRST..LAST..STEP", text)
	case step.Sign() == 0 || step.Sign() < 0 && span.Sign() > 0:
		return series{}, fmt.Errorf("the step of the range %s does not lead to its end", text)
	case step.Sign() > 0 && span.Sign() < 0:
		step.Neg(step)
	}
	span.Quo(span, step)
	steps := new(big.Int).Quo(span.Num(), span.Denom())
	if steps.Cmp(big.NewInt(MaxTasks)) >= 0 {
		return series{}, errManyTasks
	}
	if steps.Sign() == 0 && span.Sign() != 0 { // Some languages have the step in the middle.
		return series{}, fmt.Errorf("the step of the range %s exceeds its length: write FIRST..LAST..STEP", text)
	}
	width := 0
	if paddedNumber.MatchString(match[1]) || paddedNumber.MatchString(match[2]) {
		width = max(len(match[1]), len(match[2]))
	}
	value := func(i int) string {
		x := new(big.Rat).SetInt64(int64(i))
		x.Add(first, x.Mul(x, step))
		if x.IsInt() {
			return fmt.Sprintf("%0*d", width, x.Num())
		}
		digits, _ := x.FloatPrec()
		return x.FloatString(digits)
	}
	return series{count: int(steps.Int64()) + 1, value: value}, nil
}

var (
	commaNumber   = regexp.MustCompile(`^\s*[-+]?(\d*|\d{1,3}(\.\d{3})+),\d+([eE][-+]?\d+)?\s*$`)
	groupedNumber = regexp.MustCompile(`^\s*[-+]?[1-9]\d{0,2}(\.\d{3})+\s*$`)
	toPoint       = strings.NewReplacer(".", "", ",", ".")
)

// TableAxis copies the rows of a table to an empty store, because the user may edit the file while the tasks run.
// decimal is the value of --decimal, which does not apply to the local columns.
func TableAxis(rows *dataset.Rows, decimal string, local []string, store *Store) (Axis, error) {
	axis := Axis{Values: store.Get, IsTable: true}
	for i, name := range rows.Columns {
		axis.Names = append(axis.Names, cmp.Or(name, fmt.Sprint("column", i+1)))
	}
	err := rows.Scan(func(cells []string) error {
		if axis.Len == MaxTasks {
			return errManyTasks
		}
		for i, cell := range cells {
			switch {
			case slices.Contains(local, axis.Names[i]):
			case decimal == "comma" && groupedNumber.MatchString(cell):
				return fmt.Errorf("the point in %q may separate thousands: remove it, or write a decimal comma", cell)
			case decimal == "point" || !strings.Contains(cell, ",") || !commaNumber.MatchString(cell):
			case decimal == "comma":
				cells[i] = toPoint.Replace(cell)
			default: // atof would read 0,5 as 0.
				return fmt.Errorf("%q may have a decimal comma, which most programs misread: "+
					"--decimal comma passes it with a point, and --decimal point passes it unchanged; "+
					"if it separates thousands, remove it", cell)
			}
		}
		axis.Len++
		return store.Put(axis.Len-1, cells...)
	})
	return axis, err
}
