package tasktable

import (
	"regexp"
	"strings"
)

var signedNumber = regexp.MustCompile(`^[+-]((\d+\.?\d*|\.\d+)([eE][+-]?\d+)?|(?i:inf|infinity|nan)) *$`)

// TextCell puts an apostrophe before text that a spreadsheet would evaluate as a formula. It leaves
// a plain number, such as the label -1, as it is.
func TextCell(text string) string {
	start := strings.TrimLeft(text, " \n")
	if start == "" || !strings.Contains("=+-@\t\r", start[:1]) || signedNumber.MatchString(start) {
		return text
	}
	return "'" + text
}

// innerCall matches a formula with a function or a link that begins within a cell. A spreadsheet that expects
// semicolons ignores the commas and quotes, and starts a new cell there.
var innerCall = regexp.MustCompile(`([;\r\n])([ "]*[-+=@][^;\r\n]*[(|!])`)

// withoutFormulas is like [TextCell], and also disarms the formulas within the text.
func withoutFormulas(text string) string {
	if strings.ContainsAny(text, "(|!") {
		text = innerCall.ReplaceAllString(text, "$1'$2")
	}
	return TextCell(text)
}
