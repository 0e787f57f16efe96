package toolchain

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A native linker gives a common variable of C, or a COMMON block of Fortran, the largest size that it has in any file. This
// linker has no such symbols, and takes the first weak definition instead. Every object therefore lists its sizes in a custom
// section. If they differ, the program is linked again with one of these:
//
//   - a first object with a weak definition of the largest size;
//   - for a block with initial values, a last object that extends the data section in which that block is alone.

// commonsSection has a line for each definition: the name as a listing writes it, a tab, the size, a tab, and a blockKind.
const commonsSection = "shardy.commons"

type blockKind string

const (
	uninitialised blockKind = "common"
	initialised   blockKind = "data"
)

// blockSectionPrefix and the name of a block with initial values form the name of its data section.
const blockSectionPrefix = "shardy.block."

// The groups are the name and the text that begins with the type.
var (
	commonLine = regexp.MustCompile(`^@(\S+) = common (?:\w+ )*?global (.*)`)
	blockLine  = regexp.MustCompile(`^@([\w$]+) = global (.*), section "` + regexp.QuoteMeta(blockSectionPrefix))
)

// adaptCommon returns the definition of a variable in a form that the linker accepts, and lists it if it is common.
func (e *listingEditor) adaptCommon(line string) string {
	if m := commonLine.FindStringSubmatch(line); m != nil {
		e.noteCommon(m[1], m[2], uninitialised)
		return strings.Replace(line, " = common ", " = weak ", 1)
	}
	if m := blockLine.FindStringSubmatch(line); m != nil {
		e.noteCommon(m[1], m[2], initialised)
	}
	return line
}

func (e *listingEditor) noteCommon(name, typed string, kind blockKind) {
	if size, ok := e.types().sizeOf(typed); ok {
		e.sections[commonsSection] += fmt.Sprintf("%s\t%d\t%s\n", name, size, kind)
	}
}

// A common has what all files say about one variable.
type common struct {
	smallest, largest uint64
	initialised       bool
	initialisedSize   uint64
}

func parseCommons(section string) map[string]common {
	commons := map[string]common{}
	for line := range strings.Lines(section) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(fields) != 3 {
			continue
		}
		size, _ := strconv.ParseUint(fields[1], 10, 64)
		c, known := commons[fields[0]]
		if !known || size < c.smallest {
			c.smallest = size
		}
		c.largest = max(c.largest, size)
		if blockKind(fields[2]) == initialised {
			c.initialised = true
			c.initialisedSize = size
		}
		commons[fields[0]] = c
	}
	return commons
}

// resizeCommons returns the listings of the first and the last object. Each is empty if it is not needed.
func resizeCommons(section string) (first, last string) {
	commons := parseCommons(section)
	var kept []string
	for _, name := range slices.Sorted(maps.Keys(commons)) {
		switch c := commons[name]; {
		case !c.initialised && c.smallest < c.largest:
			first += fmt.Sprintf("@%s = weak hidden global [%d x i8] zeroinitializer, align 16\n", name, c.largest)
		case c.initialised && c.initialisedSize < c.largest:
			last += fmt.Sprintf("@%s.rest = hidden global [%d x i8] zeroinitializer, section \"%s%[1]s\", align 1\n",
				name, c.largest-c.initialisedSize, blockSectionPrefix)
			kept = append(kept, "ptr @"+name+".rest")
		}
	}
	if len(kept) > 0 {
		last += fmt.Sprintf("@llvm.used = appending global [%d x ptr] [%s], section \"llvm.metadata\"\n", len(kept), strings.Join(kept, ", "))
	}
	return first, last
}
