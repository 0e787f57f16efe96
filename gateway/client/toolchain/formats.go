package toolchain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// On 64-bit Linux, it is right to print an int64_t with %ld, or a size_t with %llu. Here the sizes differ, so printf
// would print that argument and all later ones wrongly. clang's warning says which conversion fits, so the file is
// compiled again from a corrected copy. Only the source has the types that scanf's pointers refer to.
// correctCall handles the formats for which clang has no correction.

// formatFlags make clang report those corrections.
var formatFlags = []string{"-Wformat", "-Wno-error=format", "-fdiagnostics-parseable-fixits", "-fno-color-diagnostics"}

var (
	fixLine    = regexp.MustCompile(`(?m)^fix-it:(".*"):\{(\d+):(\d+)-\d+:(\d+)\}:"(.*)"\r?\n`)
	conversion = regexp.MustCompile(`^(%[-+ #'0-9.*$]*)(ll|[ljztLq]?)([diouxX])$`)
)

// narrowScan matches the warning that scanf would store into half of an integer, or beyond it.
var narrowScan = regexp.MustCompile(`specifies type '(unsigned )?long \*' but the argument has type .*long long \*'` +
	`|specifies type '(unsigned )?long long \*' but the argument has type .*'(unsigned )?long \*'`)

var errNarrowScan = errors.New("a format of scanf does not fit its integer, because long has 32 bits: see the warning")

var errMixedFormat = errors.New("one format gets integers of both 32 and 64 bits: cast them to long long")

// A fix is clang's replacement for an integer conversion. Its line and its columns count from 0.
type fix struct {
	line, from, to int
	length         string // the length modifier that fits the argument
}

// parseFixes returns the fixes in clang's messages, by file.
func parseFixes(messages string) map[string][]fix {
	fixes := map[string][]fix{}
	for _, m := range fixLine.FindAllStringSubmatch(messages, -1) {
		var line, from, to int
		_, numberErr := fmt.Sscan(strings.Join(m[2:5], " "), &line, &from, &to)
		file, err := strconv.Unquote(m[1])
		proposed := conversion.FindStringSubmatch(m[5])
		if numberErr == nil && err == nil && proposed != nil && 0 < line && 0 < from && from < to {
			fixes[file] = append(fixes[file], fix{line: line - 1, from: from - 1, to: to - 1, length: proposed[2]})
		}
	}
	return fixes
}

func is64Bits(length string) bool { return slices.Contains([]string{"ll", "j", "L", "q"}, length) }

// applyFixes changes the length modifiers that have the wrong size, and nothing else. A conversion without a
// modifier has 32 bits on Linux too.
func applyFixes(source string, fixes []fix) string {
	lines := strings.SplitAfter(source, "\n")
	// A change moves the later columns of its line. A template is reported for each of its instances.
	fixes = slices.SortedFunc(slices.Values(fixes), func(a, b fix) int { return cmp.Or(b.line-a.line, b.from-a.from) })
	for _, f := range slices.CompactFunc(fixes, func(a, b fix) bool { return a.line == b.line && a.from == b.from }) {
		if f.line >= len(lines) || f.to > len(lines[f.line]) {
			continue
		}
		line := lines[f.line]
		old := conversion.FindStringSubmatch(line[f.from:f.to])
		if old != nil && old[2] != "" && is64Bits(old[2]) != is64Bits(f.length) {
			lines[f.line] = line[:f.from] + old[1] + f.length + old[3] + line[f.to:]
		}
	}
	return strings.Join(lines, "")
}

// correctedSources returns the files that the fixes change. It reads a file unless known has its content.
func correctedSources(fixes map[string][]fix, known map[string]string) map[string]string {
	changed := map[string]string{}
	for file := range fixes {
		source, ok := known[file]
		if !ok {
			data, _ := written.File(file, maxProgramBytes) // A #line directive may name any file. The warning then stays.
			source = string(data)
		}
		if corrected := applyFixes(source, fixes[file]); corrected != source {
			changed[file] = corrected
		}
	}
	return changed
}

// compileWithFormats runs clang, and runs it again if formats need to be corrected.
func (t Toolchain) compileWithFormats(ctx context.Context, args []string) error {
	messages, failure := t.compileSources(ctx, args, nil)
	if corrected := correctedSources(parseFixes(messages), nil); failure == nil && len(corrected) > 0 {
		messages, failure = t.compileSources(ctx, args, corrected)
		if failure == nil && len(correctedSources(parseFixes(messages), corrected)) > 0 {
			failure = errMixedFormat
		}
	}
	if failure == nil && narrowScan.MatchString(messages) {
		failure = errNarrowScan
	}
	_, err := io.WriteString(t.Err, fixLine.ReplaceAllString(messages, ""))
	return cmp.Or(failure, err)
}

// compileSources runs clang with the given contents in place of some files, and returns its messages.
func (t Toolchain) compileSources(ctx context.Context, args []string, sources map[string]string) (string, error) {
	dir, err := os.MkdirTemp("", "shardy-formats-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	args = slices.Concat(args, formatFlags)
	for file, source := range sources {
		path := filepath.Join(dir, strconv.Itoa(len(args)))
		if err := os.WriteFile(path, []byte(source), 0o600); err != nil {
			return "", err
		}
		args = append(args, "-Xclang", "-remap-file", "-Xclang", file+";"+path)
	}
	var messages strings.Builder
	t.Err = &messages
	err = t.run(ctx, "clang", args...)
	return messages.String(), err
}
