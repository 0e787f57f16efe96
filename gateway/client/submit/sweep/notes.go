package sweep

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// This file has the warnings about sweeps that are valid, but probably not what the user means.

func (p *Plan) note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

func (p *Plan) noteUnused() {
	var unused []string
	for i, name := range p.Names {
		if !p.isNeeded(i) && !p.local[i] {
			unused = append(unused, name)
		}
	}
	if len(unused) == 0 {
		return
	}
	remedy := ""
	if i := slices.IndexFunc(unused, p.isColumn); i >= 0 {
		remedy = "; --local-column " + safetext.QuoteShell(unused[i]) + " keeps that column on this machine"
	}
	p.note("no placeholder uses {%s}, but workers receive such a value in a variable, as in %s, and it affects reuse and random numbers%s",
		phrase.Clip(strings.Join(unused, "}, {"), 300), VariablePrefix+unused[0], remedy)
}

// formattedNumber matches a number with separators of thousands, a typographic minus, a currency or a per cent sign.
var formattedNumber = regexp.MustCompile(`^(-?\d{1,3}([,'\x{a0}\x{202f}]\d{3})+(\.\d+)?|[−–$€£][\d.,]+|-?[\d.,]+ ?[%€])$`)

// A columnSurvey finds a value that atof would misread without an error.
type columnSurvey struct {
	numeric  bool // some value is meant as a number
	hasOther bool
	other    string // the first value that is not a plain number
}

func (c *columnSurvey) add(value string) {
	_, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
	c.numeric = c.numeric || err == nil || formattedNumber.MatchString(value)
	if err != nil && !c.hasOther {
		c.hasOther = true
		c.other = value
	}
}

// noteValues warns of texts among numbers, and of equal tasks, which the user may take for independent replicates.
func (p *Plan) noteValues(axis Axis) error {
	first := slices.Index(p.Names, axis.Names[0])
	hashes := make([]uint64, axis.Len)
	columns := make([]columnSurvey, len(axis.Names))
	for i := range hashes {
		values, err := axis.Values(i)
		if err != nil {
			return err
		}
		hashes[i] = xxhash.Sum64String(strings.Join(p.withoutLocal(first, values), "\x00"))
		for column, value := range values {
			columns[column].add(value)
		}
	}
	for i, c := range columns {
		if c.numeric && c.hasOther && p.used[first+i] && p.attachments[first+i] == nil {
			p.note("%s has numbers, but %.40q is not a plain one: the program gets it as it is, and may misread it", axis.Names[i], c.other)
		}
	}
	slices.Sort(hashes)
	if len(slices.Compact(hashes)) < axis.Len {
		names := cmp.Or(strings.Join(p.withoutLocal(first, axis.Names), ", "), "the tasks")
		p.note("some values of %s are repeated, and equal tasks draw the same random numbers: "+
			"for replicates, add a parameter such as --param replicate=1..10", phrase.Clip(names, 100))
	}
	return nil
}

// noteUnsent tells a user who may expect a file to be sent because a value of the first task names it.
func (p *Plan) noteUnsent() {
	for _, axis := range p.axes {
		values, _ := axis.Values(0) // NewPlan has read them before.
		for i, value := range values {
			param := slices.Index(p.Names, axis.Names[i])
			if !p.used[param] || p.attachments[param] != nil {
				continue
			}
			source, _ := p.command.locate(axis.Dir, value)
			if info, err := p.command.Stat(source); err == nil && info.Mode().IsRegular() {
				p.note("%s is passed as a text: to send that file to the workers, add --path %s",
					value, safetext.QuoteShell(axis.Names[i]))
			}
		}
	}
}
