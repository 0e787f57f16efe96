package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/gateway/written/flagvalue"
)

// Every flag of serve and dev can also be set by an environment variable (SHARDY_ followed by the
// flag's name in upper case, with underscores) or by a field of a JSON file that has the flag's
// name. The order of precedence is flag, variable, file, default. Unknown fields and values of the
// wrong type are rejected.
const (
	configFlag = "config"
	printFlag  = "print-config"
	// maxConfigBytes is the maximum size of the config file.
	maxConfigBytes = 1 << 20
)

// A setting is a flag's effective value and its source: "flag", "env NAME", "file NAME" or
// "default".
type setting struct {
	Name   string `json:"name"`
	Value  any    `json:"value"` // in the form used by the config file
	Source string `json:"source"`
}

// resolveSettings sets the flags that were not given on the command line, and returns all effective
// settings sorted by name.
func resolveSettings(cmd *cobra.Command, env func(string) string) ([]setting, error) {
	name, err := cmd.Flags().GetString(configFlag)
	if err != nil {
		return nil, err
	}
	if name == "" {
		name = env(envName(configFlag))
	}
	file, err := readConfig(name)
	if err != nil {
		return nil, err
	}
	var all []setting
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name == configFlag || f.Name == printFlag || f.Name == "help" {
			return
		}
		source, serr := resolveFlag(f, env, file, name)
		err = errors.Join(err, serr)
		delete(file, f.Name)
		all = append(all, setting{Name: f.Name, Value: displayValue(f), Source: source})
	})
	for field, value := range file {
		err = errors.Join(err, cli.Usage(fmt.Errorf("%s: line %d: unknown field %q", name, value.Line, field)))
	}
	return all, err
}

func envName(flag string) string {
	return "SHARDY_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// otherVariables matches SHARDY_ variables that are not server settings: those of the client
// commands, those of tests, and those that Kubernetes sets for a service named shardy.
var otherVariables = regexp.MustCompile(`^SHARDY_(ADDRESS|TOKEN|CONTEXT|CONFIG|INVITATION|RUNTIMES|TEST_.*|SERVICE_.*|PORT|PORT_.*)$`)

// unknownVariables returns the SHARDY_ variables in environ that match no setting, such as misspelt
// ones.
func unknownVariables(all []setting, environ []string) (names []string) {
	known := map[string]bool{}
	for _, s := range all {
		known[envName(s.Name)] = true
	}
	for _, pair := range environ {
		name, _, _ := strings.Cut(pair, "=")
		if plain := strings.TrimPrefix(name, "\ufeff"); strings.HasPrefix(plain, "SHARDY_") && !known[name] &&
			!otherVariables.MatchString(name) {
			names = append(names, name)
		}
	}
	return names
}

// resolveFlag sets a flag from the source with the highest precedence, and returns that source.
func resolveFlag(
	f *pflag.Flag, env func(string) string, file map[string]written.Field, fileName string,
) (source string, err error) {
	if f.Changed {
		return "flag", nil
	}
	if text := env(envName(f.Name)); text != "" {
		// Lists are exempt from this check, because their elements may be quoted.
		if _, list := f.Value.(pflag.SliceValue); !list {
			err = written.Variable(text)
		}
		if err == nil {
			err = f.Value.Set(text)
		}
		if err != nil {
			return "", cli.Usage(fmt.Errorf("%s: %w", envName(f.Name), err))
		}
		return "env " + envName(f.Name), nil
	}
	if field, ok := file[f.Name]; ok {
		if err := flagvalue.SetJSON(f.Value, field.Value); err != nil {
			return "", cli.Usage(fmt.Errorf("%s: line %d: %s: %w", fileName, field.Line, f.Name, err))
		}
		return "file " + fileName, nil
	}
	return "default", nil
}

// readConfig reads the fields of the named config file. It returns no fields if name is empty.
func readConfig(name string) (map[string]written.Field, error) {
	if name == "" {
		return nil, nil
	}
	data, err := written.File(name, maxConfigBytes)
	if errors.Is(err, written.ErrTooLarge) {
		return nil, cli.Usage(err)
	}
	if err != nil {
		return nil, fmt.Errorf("configuration: %w", err)
	}
	fields, err := written.Fields(data)
	if err != nil {
		return nil, cli.Usage(fmt.Errorf("%s: %w", name, err))
	}
	return fields, nil
}

// displayValue returns a flag's value in the form used by the config file, with secrets redacted.
func displayValue(f *pflag.Flag) any {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		texts := []string{}
		for _, text := range list.GetSlice() {
			texts = append(texts, safetext.RedactText(text))
		}
		return texts
	}
	text := f.Value.String()
	switch f.Value.Type() {
	case "int", "uint64", "float64":
		return json.Number(text)
	case "bool":
		return text == "true"
	}
	if strings.HasSuffix(f.Name, "-url") || f.Name == "log" || f.Name == "traces-endpoint" {
		return safetext.RedactURL(text)
	}
	return text
}

// printSettings prints the settings as a table or, with --json, as one JSON document.
func printSettings(cmd *cobra.Command, all []setting) error {
	if asJSON, err := cmd.Flags().GetBool("json"); err == nil && asJSON {
		e := json.NewEncoder(cmd.OutOrStdout())
		e.SetEscapeHTML(false)
		return e.Encode(map[string]any{"settings": all})
	}
	w := tabwriter.NewWriter(cmd.OutOrStdout(), 2, 8, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tVALUE\tSOURCE")
	for _, s := range all {
		text := fmt.Sprint(s.Value)
		if list, ok := s.Value.([]string); ok {
			text = strings.Join(list, ",")
		}
		if text == "" {
			text = "-"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", s.Name, text, s.Source)
	}
	return w.Flush()
}
