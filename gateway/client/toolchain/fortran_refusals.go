package toolchain

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file refuses the sources that flang would compile wrongly, and without a message.

// flang takes an unlimited line of fixed form for one of a million columns, and fills it with blanks if a literal continues on the
// next line. gfortran adds none.
var paddedLiteral = strings.Repeat(" ", 66_000)

// flang's scanner takes the end of an operator and the following digits for a real number. It then misses that they begin a
// literal, such as 4_"Text" or 4HText, and converts it to lower case. The group is such an operator. The first alternatives skip
// quoted text, in which the scanner's result has escapes. They do not apply after a Hollerith constant, which may contain a quote.
var literalAfterOperator = regexp.MustCompile(
	`'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|(?:\b\d+[hH].*?)?(\.[a-z]+\.)\d+(?:_["']|[hH])`)

// operatorBeforeLiteral returns such an operator of a scanned statement, or "".
func operatorBeforeLiteral(statement string) string {
	for _, m := range literalAfterOperator.FindAllStringSubmatch(statement, -1) {
		if m[1] != "" {
			return m[1]
		}
	}
	return ""
}

// refuseMisreadLiterals checks the text that flang's scanner has made of a source.
func refuseMisreadLiterals(text string, args []string, source input) error {
	hasUnlimitedLines := slices.Contains(args, "-ffixed-line-length=none") || slices.Contains(args, "-ffixed-line-length=0")
	if hasUnlimitedLines && strings.Contains(text, paddedLiteral) {
		return fmt.Errorf("%s: a literal continues on the next line, and with -ffixed-line-length-none flang would fill the rest of "+
			"its first line with blanks: write it as two literals, joined with //", source.word)
	}
	for statement := range strings.Lines(text) {
		if operator := operatorBeforeLiteral(statement); operator != "" {
			return fmt.Errorf("%s: flang may convert the literal after %s to lower case in %.120q: put it in parentheses",
				source.word, operator, strings.TrimSpace(statement))
		}
	}
	return nil
}

// C returns a structure with one number as that number, but flang passes an address as for any other. The listing does not tell
// such a function from a subroutine, so flang's earlier form of the file is searched if the listing has such a type.
var (
	// The group is the type's name.
	wrappedScalar = regexp.MustCompile(`(?m)^%(\S+) = type \{ [^,]* \}$`)
	// The groups are the type of the result and the function's name.
	wrappedResult = regexp.MustCompile(`func\.func .* -> !fir\.type<([^,\n]*)> attributes \{.*fir\.bindc_name = "(\w+)"`)
	// Such a type is a pointer of C, or has several numbers.
	isReturnedCorrectly = regexp.MustCompile(`^_QM__fortran_builtins|complex<|array<([2-9]|\d\d)`).MatchString
)

func mayReturnWrappedScalar(listing string) bool {
	return slices.ContainsFunc(wrappedScalar.FindAllStringSubmatch(listing, -1), func(m []string) bool { return !isReturnedCorrectly(m[1]) })
}

func refuseWrappedScalars(view fortranView) error {
	earlier, err := view("-emit-hlfir")
	for _, m := range wrappedResult.FindAllStringSubmatch(earlier, -1) {
		if !isReturnedCorrectly(m[1]) {
			return fmt.Errorf("the bind(c) function %s cannot return a derived type with one component: return that component", m[2])
		}
	}
	return err
}
