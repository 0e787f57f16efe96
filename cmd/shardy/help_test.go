package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the command reference")

// visibleCommands returns c and all commands below it that the help lists.
func visibleCommands(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			all = append(all, visibleCommands(sub)...)
		}
	}
	return all
}

func TestHelpGroupsFlagsOfLargeCommands(t *testing.T) {
	heading := regexp.MustCompile(`(?m)^.*Flags:$`)
	for _, c := range visibleCommands(cli.NewRoot(processCommands()...)) {
		help, _, _ := strings.Cut(c.UsageString(), "Global Flags:")
		count := 0
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Hidden {
				return
			}
			count++
			entry := regexp.MustCompile(`(?m)^ +(-., )?--` + f.Name + ` `)
			if n := len(entry.FindAllString(help, -1)); n != 1 {
				t.Errorf("%s lists --%s %d times", c.CommandPath(), f.Name, n)
			}
		})
		if count <= cmdline.MaxUngrouped {
			continue
		}
		if first := heading.FindString(help); first != "Common Flags:" {
			t.Errorf("%s begins its flags with %q, want the common ones", c.CommandPath(), first)
		}
		if _, ungrouped, ok := strings.Cut(help, "\nFlags:\n"); ok {
			t.Errorf("%s has flags without a group; pass them to flaggroup.Add:\n%s", c.CommandPath(), ungrouped)
		}
	}
}

const rewriteReference = "go test ./cmd/shardy -run TestCommandReference -rewrite"

func TestCommandReferenceIsCurrent(t *testing.T) {
	const page = "../../docs/reference/commands.md"
	want := commandReference()
	if *rewrite {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is out of date; run: %s", page, rewriteReference)
	}
}

func TestCommandReferenceIsIndependentOfMachine(t *testing.T) {
	here := commandReference()
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "AppData", "LocalAppData", "TMPDIR"} {
		t.Setenv(name, t.TempDir())
	}
	cpus := runtime.GOMAXPROCS(0)
	runtime.GOMAXPROCS(cpus + 1)
	defer runtime.GOMAXPROCS(cpus)
	for line := range strings.Lines(commandReference()) {
		if !strings.Contains(here, line) {
			t.Errorf("this line depends on the machine; describe its default in machineDefault:\n%s", line)
		}
	}
}

// machineDefault describes a default that depends on the machine or on build tags. It returns "" for other flags.
func machineDefault(f *pflag.Flag) string {
	switch {
	case f.DefValue == cli.WorkerKeyFile():
		return "shardy/worker.key in the user's configuration directory"
	case f.Name == "sandboxes":
		return "the number of CPUs"
	case f.Name == "engine":
		return "wasmtime if the binary has it"
	}
	return ""
}

// commandReference returns the help of all commands as one Markdown page.
func commandReference() string {
	root := cli.NewRoot(processCommands()...)
	root.InitDefaultVersionFlag()
	var page strings.Builder
	fmt.Fprintf(&page, "# Commands\n\n`%s` generates this page from the help texts.\n", rewriteReference)
	page.WriteString("The flags of `shardy` itself, except `--version`, apply to every command. " +
		"[JSON.md](../../cmd/shardy/JSON.md) describes\nthe output of `--json`, " +
		"and `shardy completion --help` explains shell completion.\n")
	for _, c := range visibleCommands(root) {
		writeCommand(&page, c)
	}
	return page.String()
}

func writeCommand(page *strings.Builder, c *cobra.Command) {
	level := "##"
	if c.HasParent() && c.Parent().HasParent() {
		level = "###"
	}
	fmt.Fprintf(page, "\n%s %s\n", level, c.CommandPath())
	for paragraph := range strings.SplitSeq(cmp.Or(c.Long, c.Short+"."), "\n\n") {
		if indented := strings.Contains("\n"+paragraph, "\n "); indented {
			fmt.Fprintf(page, "\n```text\n%s\n```\n", paragraph)
		} else {
			fmt.Fprintf(page, "\n%s\n", escapeMarkdown(paragraph))
		}
	}
	if _, arguments, ok := strings.Cut(c.Use, " "); ok {
		fmt.Fprintf(page, "\nUsage: `%s %s`\n", c.CommandPath(), arguments)
	}
	if c.HasExample() {
		fmt.Fprintf(page, "\n```sh%s\n```\n", strings.ReplaceAll("\n"+c.Example, "\n  ", "\n"))
	}
	if c.HasAvailableSubCommands() {
		page.WriteString("\n| Commands | |\n| --- | --- |\n")
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			anchor := strings.NewReplacer(" ", "-", "+", "").Replace(sub.CommandPath())
			fmt.Fprintf(page, "| [%s](#%s) | %s |\n", sub.Name(), anchor, escapeMarkdown(sub.Short))
		}
	}
	for _, g := range cmdline.GroupsOf(c) {
		fmt.Fprintf(page, "\n| %s | |\n| --- | --- |\n", g.Heading())
		g.Flags.VisitAll(func(f *pflag.Flag) {
			syntax, meaning := describeFlag(f)
			fmt.Fprintf(page, "| `%s` | %s |\n", syntax, escapeMarkdown(meaning))
		})
	}
}

// describeFlag returns the two columns of a flag's entry in the help.
func describeFlag(f *pflag.Flag) (syntax, meaning string) {
	var alone pflag.FlagSet
	alone.AddFlag(f)
	syntax, meaning, _ = strings.Cut(strings.TrimSpace(cmdline.WithoutBooleanValues(alone.FlagUsages())), "   ")
	meaning = strings.TrimSpace(meaning)
	if text := machineDefault(f); text != "" {
		meaning = fmt.Sprintf("%s (default: %s)", f.Usage, text)
	}
	return syntax, meaning
}

var escapeMarkdown = strings.NewReplacer(`\`, `\\`, `|`, `\|`, `<`, `\<`, `*`, `\*`).Replace
