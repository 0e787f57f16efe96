package core

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// maxTypos is how many letters may be wrong in a name that is guessed.
const maxTypos = 2

// checkUsage makes wrong arguments, and nouns without a verb, errors of usage that name what is missing or meant.
func WrapUsageErrors(c *cobra.Command) {
	c.SuggestionsMinimumDistance = maxTypos
	c.Flags().SortFlags, c.PersistentFlags().SortFlags = false, false // the common ones are defined first
	if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			if err := check(c, args); err != nil {
				return Usagef("%s", argumentError(c, args, err))
			}
			return nil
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

// unknownVerb refuses a word that is no command, and names the one that it looks like.
func unknownSubcommand(c *cobra.Command, word string) error {
	return Usagef("unknown command %q for %q%s", word, c.CommandPath(), didYouMean("", c.SuggestionsFor(word)))
}

func didYouMean(prefix string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	return ": did you mean " + prefix + strings.Join(names, " or "+prefix) + "?"
}

// argumentError says which argument is missing, or which one is too many. The words of the command's usage are their names.
func argumentError(c *cobra.Command, args []string, err error) string {
	names := strings.Fields(c.Use)[1:]
	many := strings.HasSuffix(c.Use, "...]") || strings.HasSuffix(c.Use, "...")
	switch {
	case len(args) < len(names) && !strings.HasPrefix(names[len(args)], "["):
		return fmt.Sprintf("%s is missing: %s %s", names[len(args)], c.CommandPath(), strings.Join(names, " "))
	case len(args) > 0 && c.HasSubCommands(): // a noun that does something itself
		return strings.TrimSuffix(unknownSubcommand(c, args[0]).Error(), "\n")
	case len(args) > len(names) && !many:
		return fmt.Sprintf("%q is too much: %s", args[len(names)], strings.TrimSpace(c.CommandPath()+" "+strings.Join(names, " ")))
	}
	return err.Error()
}

// flagError names the flag that an unknown one looks like.
func FlagError(c *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || unknown.GetSpecifiedShortnames() != "" {
		return Usagef("%w", err)
	}
	known := &cobra.Command{SuggestionsMinimumDistance: maxTypos} // the library measures the distance between commands only
	c.Flags().VisitAll(func(f *pflag.Flag) {
		known.AddCommand(&cobra.Command{Use: f.Name, Run: func(*cobra.Command, []string) {}})
	})
	return Usagef("%w%s", err, didYouMean("--", known.SuggestionsFor(unknown.GetSpecifiedName())))
}

// fitHelp breaks the lines of the help where the terminal ends. Elsewhere they stay whole.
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

// fit breaks sentences anew, and lines of lists under their second column. Examples stay: they are to be copied.
func reflowHelp(help string, width int) string {
	about, lists, _ := strings.Cut(help, "Usage:\n")
	lines := strings.Split("Usage:\n"+lists, "\n")
	example := false
	for i, line := range lines {
		if example = line == "Examples:" || example && line != ""; !example {
			lines[i] = wrapListLine(line, width)
		}
	}
	return wrapText(about, width) + strings.Join(lines, "\n")
}

var (
	flagColumn    = regexp.MustCompile(`^ +-.*?\S {2,}`)
	commandColumn = regexp.MustCompile(`^ +\S+ +`)
)

// hang breaks one line of a list.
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
	return first + strings.ReplaceAll(wrapText(line[len(first):], width-len(first)), "\n", "\n"+strings.Repeat(" ", len(first)))
}

// wrap breaks lines at blanks. A line that was long enough to be broken by hand goes on with the next one.
func wrapText(text string, width int) string {
	var out strings.Builder
	column := 0
	previous := 0 // length of the line before
	for i, line := range strings.Split(text, "\n") {
		words := strings.Fields(line)
		joined := i > 0 && previous > 90 && len(words) > 0 && !strings.HasPrefix(line, " ")
		if i > 0 && !joined {
			out.WriteByte('\n')
			column = 0
		}
		if strings.HasPrefix(line, " ") { // an example, a list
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
