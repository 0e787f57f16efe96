package dataset

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// isMissing reports whether a trimmed cell is one of the forms in which pandas, R, databases and
// spreadsheets write a missing value.
func isMissing(text string) bool {
	if len(text) > 4 {
		return false
	}
	switch strings.ToLower(text) {
	case "", "na", "n/a", "#n/a", "#na", "<na>", "nan", "-nan", "null", "none", `\n`:
		return true
	}
	return false
}

// isNumber reports whether a cell is a number or a boolean, with either decimal mark.
func isNumber(cell string) bool {
	cell = strings.TrimSpace(cell)
	for _, mark := range []decimalMark{decimalPoint, decimalComma} {
		if _, err := parseFloat(mark.normalize(cell)); !errors.Is(err, errNotNumber) {
			return !isMissing(cell)
		}
	}
	return false
}

// isText reports whether a cell is neither a number nor missing.
func isText(cell string) bool { return !isMissing(strings.TrimSpace(cell)) && !isNumber(cell) }

// A decimalMark is a value of --decimal.
type decimalMark string

const (
	// decimalDetected accepts either mark and no thousands separator. [decimalEvidence] ensures
	// that a file uses only one mark.
	decimalDetected decimalMark = ""
	decimalPoint    decimalMark = "point"
	decimalComma    decimalMark = "comma"
)

var (
	groupedWithPoint = regexp.MustCompile(`^[-+]?[1-9]\d{0,2}([,'’\p{Zs}]\d{3})+(\.\d*)?$`)
	groupedWithComma = regexp.MustCompile(`^[-+]?[1-9]\d{0,2}([.'’\p{Zs}]\d{3})+(,\d*)?$`)
)

// normalize returns a trimmed cell in the syntax of package strconv. If the cell is not a number
// with this decimal mark, neither is the result.
func (m decimalMark) normalize(text string) string {
	if rest, ok := strings.CutPrefix(text, "−"); ok { // the typographic minus sign
		text = "-" + rest
	}
	switch {
	case strings.EqualFold(text, "true"):
		return "1"
	case strings.EqualFold(text, "false"):
		return "0"
	case m == decimalPoint && groupedWithPoint.MatchString(text):
		return keepOnly(text, "-.0123456789")
	case m == decimalPoint:
		return text
	case m == decimalComma && groupedWithComma.MatchString(text):
		text = keepOnly(text, "-,0123456789")
	case m == decimalComma && strings.Contains(text, "."):
		return ""
	}
	return strings.Replace(text, ",", ".", 1)
}

func keepOnly(text, characters string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune(characters, r) {
			return r
		}
		return -1
	}, text)
}

var errNotNumber = errors.New("is not a number")

// parseFloat is strconv.ParseFloat without hexadecimal numbers and underscores. It returns
// errNotNumber or strconv.ErrRange.
func parseFloat(text string) (float64, error) {
	x, err := strconv.ParseFloat(text, 64)
	switch {
	case errors.Is(err, strconv.ErrSyntax) || strings.ContainsAny(text, "xX_"):
		return 0, errNotNumber
	case err != nil:
		return 0, strconv.ErrRange
	}
	return x, nil
}

// A cellEncoder encodes the cells for one input.
type cellEncoder struct {
	*encoder
	mark decimalMark
	// spellings maps the canonical form of each string in the network to that string.
	spellings map[string]string
}

func newCellEncoder(p plan.Port, mark decimalMark) *cellEncoder {
	e := &cellEncoder{newEncoder(p), mark, map[string]string{}}
	for _, s := range p.Strings {
		e.spellings[canonicalString(s)] = s
	}
	return e
}

func canonicalString(s string) string { return norm.NFC.String(strings.TrimSpace(s)) }

// appendCell encodes a cell. An error completes a sentence whose subject is the cell.
func (e *cellEncoder) appendCell(to []byte, cell string) ([]byte, error) {
	if e.port.Type == onnx.String {
		s, _ := e.lookUp(cell)
		return e.appendString(to, s), nil
	}
	text := strings.TrimSpace(cell)
	if isMissing(text) {
		if isInteger(e.port.Type) {
			return to, fmt.Errorf("is a missing value, but input %q has type %s: fill it in or remove the row", e.port.Name, e.port.Type)
		}
		return e.appendFloat(to, math.NaN())
	}
	number := e.mark.normalize(text)
	x, err := parseFloat(number)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return to, e.outOfRange()
	case err != nil && isNumber(text) && e.mark == decimalDetected:
		return to, errors.New("has a thousands separator: set --decimal to point or comma")
	case err != nil && isNumber(text):
		return to, fmt.Errorf("is not a number with --decimal %s", e.mark)
	case err != nil:
		return to, err
	case isInteger(e.port.Type) && math.Abs(x) <= 1<<64:
		return e.appendInteger(to, number)
	}
	return e.appendFloat(to, x)
}

// appendInteger encodes a number such as 12, 12.0 or 1.2e1 without rounding it to float64.
func (e *cellEncoder) appendInteger(to []byte, number string) ([]byte, error) {
	if n, err := strconv.ParseInt(strings.TrimSuffix(number, ".0"), 10, 64); err == nil {
		return e.appendInt(to, n)
	}
	const maxLength = 100 // exact arithmetic takes quadratic time
	if len(number) > maxLength {
		return to, e.refuse("has too many digits")
	}
	exact, ok := new(big.Rat).SetString(number)
	switch {
	case !ok || !exact.IsInt():
		return to, e.notInteger()
	case exact.Num().IsInt64():
		return e.appendInt(to, exact.Num().Int64())
	case exact.Num().IsUint64():
		return e.appendUint(to, exact.Num().Uint64())
	}
	return to, e.outOfRange()
}

// lookUp returns the network's spelling of the string in a cell, and whether it has one.
func (e *cellEncoder) lookUp(cell string) (string, bool) {
	if _, ok := e.indices[cell]; ok {
		return cell, true
	}
	if s, ok := e.spellings[canonicalString(cell)]; ok {
		return s, true
	}
	if isMissing(strings.TrimSpace(cell)) {
		// An exporter converts the missing values of the training data to one of these strings.
		for _, s := range []string{"", "nan", "None"} {
			if _, ok := e.indices[s]; ok {
				return s, true
			}
		}
	}
	return cell, false
}

// A sighting is a cell that a message can cite.
type sighting struct {
	line int // 0 if there is no such cell
	text string
}

func (s sighting) String() string { return fmt.Sprintf("%s on line %d", quote(s.text), s.line) }

// decimalEvidence collects the first numbers of a file that have a point or a comma. A number is
// clear if the mark cannot be a thousands separator, as it can in 1,200.
type decimalEvidence struct {
	point, clearPoint, comma, clearComma sighting
}

func (d *decimalEvidence) add(number string, line int) {
	switch {
	case d.clearPoint.line == 0 && strings.Contains(number, "."):
		d.point = cmp.Or(d.point, sighting{line, number})
		if !groupedWithComma.MatchString(decimalPoint.normalize(number)) {
			d.clearPoint = sighting{line, number}
		}
	case d.clearComma.line == 0 && strings.Contains(number, ","):
		d.comma = cmp.Or(d.comma, sighting{line, number})
		if !groupedWithPoint.MatchString(strings.Replace(number, "−", "-", 1)) {
			d.clearComma = sighting{line, number}
		}
	}
}

// check returns an error unless the file's decimal mark is certain. Spreadsheets separate cells by
// semicolons where a point separates thousands.
func (d *decimalEvidence) check(delimiter rune) error {
	const unclear = "%s may have a decimal mark or a thousands separator: set --decimal to point or comma"
	switch {
	case d.point.line > 0 && d.comma.line > 0:
		return fmt.Errorf("%s has a point, but %s has a comma: set --decimal to point or comma if the other separates thousands", d.point, d.comma)
	case d.comma.line > 0 && d.clearComma.line == 0:
		return fmt.Errorf(unclear, d.comma)
	case d.point.line > 0 && d.clearPoint.line == 0 && delimiter == ';':
		return fmt.Errorf(unclear, d.point)
	}
	return nil
}
