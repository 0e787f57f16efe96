package cmdline

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// maxTypos is the maximum edit distance between a mistyped name and a suggestion.
const maxTypos = 2

// WrapUsageErrors makes c and its subcommands report wrong arguments and unknown subcommands as
// usage errors that name the missing argument or suggest a correction. It also makes help list
// flags in the order of their definition.
func WrapUsageErrors(c *cobra.Command) {
	c.SuggestionsMinimumDistance = maxTypos
	c.Flags().SortFlags, c.PersistentFlags().SortFlags = false, false // Commands define their most common flags first.
	if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			err := check(c, args)
			if _, isExplained := errors.AsType[*ExitError](err); err == nil || isExplained {
				return err
			}
			return Usagef("%s", argumentError(c, args, err))
		}
	}
	if c.HasSubCommands() && c.Run == nil && c.RunE == nil {
		c.Args = cobra.ArbitraryArgs
		c.RunE = func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.Help()
			}
			return unknownSubcommand(c, args[0])
		}
	}
	for _, sub := range c.Commands() {
		WrapUsageErrors(sub)
	}
}

// unknownSubcommand returns the usage error for an unknown subcommand of c, with suggestions.
func unknownSubcommand(c *cobra.Command, word string) error {
	return Usagef("unknown command %q for %q%s", word, c.CommandPath(), didYouMean("", c.SuggestionsFor(word)))
}

func didYouMean(prefix string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	return ": did you mean " + prefix + strings.Join(names, " or "+prefix) + "?"
}

// argumentError describes the missing or surplus argument that caused err. It takes the names of
// the arguments from c.Use.
func argumentError(c *cobra.Command, args []string, err error) string {
	names := strings.Fields(c.Use)[1:]
	dash := slices.Index(names, "[--")
	many := strings.HasSuffix(c.Use, "...]") || strings.HasSuffix(c.Use, "...")
	switch {
	case dash >= 0 && len(args) > dash:
		return fmt.Sprintf("unexpected argument %q (usage: %s %s)", args[dash], c.CommandPath(), strings.Join(names, " "))
	case len(args) < len(names) && !strings.HasPrefix(names[len(args)], "["):
		return fmt.Sprintf("missing argument %s (usage: %s %s)", names[len(args)], c.CommandPath(), strings.Join(names, " "))
	// The command is runnable but also has subcommands, so the argument is probably a mistyped one.
	case len(args) > 0 && c.HasSubCommands():
		return strings.TrimSuffix(unknownSubcommand(c, args[0]).Error(), "\n")
	case len(args) > len(names) && !many:
		return fmt.Sprintf("unexpected argument %q (usage: %s)",
			args[len(names)], strings.TrimSpace(c.CommandPath()+" "+strings.Join(names, " ")))
	}
	return err.Error()
}

// FlagError converts a flag parsing error to a usage error. For an unknown flag it suggests similar
// ones.
func FlagError(c *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || unknown.GetSpecifiedShortnames() != "" {
		return Usagef("%w", err)
	}
	// Cobra computes suggestions only for commands, so each flag is added as a dummy command.
	known := &cobra.Command{SuggestionsMinimumDistance: maxTypos}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		known.AddCommand(&cobra.Command{Use: f.Name, Run: func(*cobra.Command, []string) {}})
	})
	return Usagef("%w%s", err, didYouMean("--", known.SuggestionsFor(unknown.GetSpecifiedName())))
}

// FitHelp wraps the help of all commands to the given terminal width. It does nothing for a width
// below 40, which includes the 0 of an output that is not a terminal.
func FitHelp(root *cobra.Command, width int) {
	if width < 40 {
		return
	}
	help := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		out := c.OutOrStdout()
		var text strings.Builder
		c.SetOut(&text)
		help(c, args)
		c.SetOut(out)
		fmt.Fprint(out, reflowHelp(text.String(), width))
	})
}

// reflowHelp wraps the paragraphs of a help text, and wraps list entries with a hanging indent. It
// leaves examples unchanged so that they can be copied.
func reflowHelp(help string, width int) string {
	about, lists, _ := strings.Cut(help, "Usage:\n")
	lines := strings.Split("Usage:\n"+lists, "\n")
	example := false
	for i, line := range lines {
		example = line == "Examples:" || example && line != ""
		if !example {
			lines[i] = wrapListLine(line, width)
		}
	}
	return wrapText(about, width) + strings.Join(lines, "\n")
}

var (
	flagColumn    = regexp.MustCompile(`^ +-.*?\S {2,}`)
	commandColumn = regexp.MustCompile(`^ +\S+ +`)
)

// wrapListLine wraps one entry of a list of flags or commands. Continuation lines align with the
// second column, or are indented by four spaces if that column starts too far to the right.
func wrapListLine(line string, width int) string {
	if len(line) <= width {
		return line
	}
	first := flagColumn.FindString(line)
	if first == "" {
		first = commandColumn.FindString(line)
	}
	if len(first) > width/2 {
		first = line[:len(line)-len(strings.TrimLeft(line, " "))] + "    "
		return first[4:] + strings.ReplaceAll(wrapText(strings.TrimSpace(line), width-len(first)), "\n", "\n"+first)
	}
	return first + strings.ReplaceAll(wrapText(line[len(first):], width-len(first)),
		"\n", "\n"+strings.Repeat(" ", len(first)))
}

// wrapText wraps text at spaces. A line of more than 90 bytes is assumed to have been broken by
// hand and is joined with the next one.
func wrapText(text string, width int) string {
	var out strings.Builder
	column := 0
	previous := 0 // length of the previous line
	for i, line := range strings.Split(text, "\n") {
		words := strings.Fields(line)
		joined := i > 0 && previous > 90 && len(words) > 0 && !strings.HasPrefix(line, " ")
		if i > 0 && !joined {
			out.WriteByte('\n')
			column = 0
		}
		if strings.HasPrefix(line, " ") { // Indented lines are examples or lists and stay unchanged.
			out.WriteString(line)
			previous = 0
			continue
		}
		for _, w := range words {
			switch {
			case column == 0:
			case column+1+len(w) > width:
				out.WriteByte('\n')
				column = 0
			default:
				out.WriteByte(' ')
				column++
			}
			out.WriteString(w)
			column += len(w)
		}
		previous = len(line)
	}
	return out.String()
}
