package cmdline

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file divides the flags of a large command into titled groups for its help.

const (
	// CommonGroup is the title of the flags that most users of a command need. They are listed first.
	CommonGroup = "Common"
	// MaxUngrouped is the largest number of flags, apart from --help, that are shown as one list.
	MaxUngrouped = 8

	// annotation is the key of a flag's title, and of a command's titles, which are separated by newlines.
	annotation = "flag-group"
	helpFlag   = "help"
)

// GroupFlags puts the named flags of c into the group with the given title. It panics if one is not defined.
//
// Groups are listed in the order of their first mention. A flag belongs to the last group that it was added to, so a
// command can move a flag that shared code has defined.
func GroupFlags(c *cobra.Command, title string, names ...string) {
	for _, name := range names {
		if err := c.Flags().SetAnnotation(name, annotation, []string{title}); err != nil {
			panic(fmt.Sprintf("group %q of command %q: %v", title, c.Name(), err))
		}
	}
	if slices.Contains(titles(c), title) {
		return
	}
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[annotation] += title + "\n"
}

// titles returns the titles of c's groups in order. The last is the empty title of the ungrouped flags.
func titles(c *cobra.Command) []string {
	return append([]string{CommonGroup}, strings.Split(c.Annotations[annotation], "\n")...)
}

// A FlagGroup is one list of flags in a command's help.
type FlagGroup struct {
	Title string // empty for the flags that are in no group
	Flags *pflag.FlagSet
}

// Heading returns the text above the list, such as "Common Flags".
func (g FlagGroup) Heading() string { return strings.TrimSpace(g.Title + " Flags") }

// GroupsOf returns the groups of the visible flags that c does not inherit. No group is empty. A command with at most
// [MaxUngrouped] flags has a single group without a title.
func GroupsOf(c *cobra.Command) []FlagGroup {
	var flags []*pflag.Flag
	count := 0
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		flags = append(flags, f)
		if f.Name != helpFlag {
			count++
		}
	})

	byTitle := map[string]*pflag.FlagSet{}
	for _, f := range flags {
		title := ""
		if count > MaxUngrouped {
			title = titleOf(f)
		}
		if byTitle[title] == nil {
			byTitle[title] = new(pflag.FlagSet) // The zero value keeps the order of its flags.
		}
		byTitle[title].AddFlag(f)
	}

	var groups []FlagGroup
	for _, title := range titles(c) {
		if set := byTitle[title]; set != nil {
			groups = append(groups, FlagGroup{Title: title, Flags: set})
		}
	}
	return groups
}

func titleOf(f *pflag.Flag) string {
	if f.Name == helpFlag { // Cobra defines this flag only when the command runs, which is too late for Add.
		return CommonGroup
	}
	if title := f.Annotations[annotation]; len(title) > 0 {
		return title[0]
	}
	return ""
}

// ShowGroupsInHelp makes the help of root and of its subcommands list their flags by group.
func ShowGroupsInHelp(root *cobra.Command) {
	// A usage template would be simpler. But templates call methods by name, so the linker would have to keep every
	// exported method, which adds megabytes to shardy-worker.
	ungrouped := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error {
		out := c.OutOrStderr()
		var text strings.Builder
		c.SetOut(&text)
		defer c.SetOut(out)
		if err := ungrouped(c); err != nil {
			return err
		}
		oneList := "\n" + strings.TrimSpace("Flags:\n"+c.LocalFlags().FlagUsages())
		grouped := strings.Replace(text.String(), oneList, "\n"+strings.TrimSpace(usage(c)), 1)
		_, err := io.WriteString(out, WithoutBooleanValues(grouped))
		return err
	})
}

// WithoutBooleanValues removes the optional value that pflag shows after each switch. The columns stay aligned.
func WithoutBooleanValues(help string) string {
	const values = "[=true|false]"
	return strings.ReplaceAll(help, values, strings.Repeat(" ", len(values)))
}

func usage(c *cobra.Command) string {
	var text strings.Builder
	for _, g := range GroupsOf(c) {
		fmt.Fprintf(&text, "%s:\n%s\n", g.Heading(), g.Flags.FlagUsages())
	}
	return text.String()
}
