package workcmd

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	"github.com/shardy-network/orchestrator/gateway/written"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxPipelineFile is the maximum size of a pipeline file, in bytes.
const maxPipelineFile = 1 << 20

// A pipelineFile is a JSON file that describes a run. Its keys are the names of the flags of
// "shardy run", so a new flag is a key without further code.
type pipelineFile struct {
	settings []setting
	stages   []fileStage // at least one
}

type fileStage struct {
	program    string
	feed       eventv1.StageFeed
	chunkBytes uint64
	dashed     bool // the arguments have the key "--"
	settings   []setting
}

// A setting is one value of a flag.
type setting struct {
	flag, value string
	timed       bool // the flag is fuel, and the file has given it as a time limit
}

var (
	// notInFile lists the flags of "shardy run" that are not keys.
	notInFile = []string{"then", "reduce", "detach", "dry-run", "wait-for-check"}
	// pathKeys have a path as their value.
	pathKeys = []string{"program", "input", "output", "canary", "params", "stdin-template", "provenance"}
	// pairKeys have NAME=VALUE pairs as their values, which can be written as an object.
	pairKeys = []string{"env", "data", "label", "param", "template"}

	feeds = map[string]eventv1.StageFeed{
		"each":   eventv1.StageFeed_STAGE_FEED_EACH,
		"gather": eventv1.StageFeed_STAGE_FEED_GATHER,
		"reduce": eventv1.StageFeed_STAGE_FEED_REDUCE,
	}
)

// isPipelineFile reports whether a file is meant to be a pipeline file rather than a module.
func isPipelineFile(name string, data []byte) bool {
	if strings.EqualFold(filepath.Ext(name), ".json") {
		return true
	}
	if len(data) > maxPipelineFile {
		return false
	}
	text, err := written.Text(data)
	return err == nil && bytes.HasPrefix(bytes.TrimSpace(text), []byte("{"))
}

// parsePipelineFile parses a pipeline file and checks all its values, even those that flags will
// override. It resolves paths against dir, which is empty or ends with a separator.
func parsePipelineFile(data []byte, dir string) (p pipelineFile, err error) {
	if len(data) > maxPipelineFile {
		return p, fmt.Errorf("a pipeline file has at most %s", core.FormatBytes(maxPipelineFile))
	}
	root, err := written.Parse(data)
	if err != nil {
		return p, err
	}
	if root.Kind != written.Object {
		return p, root.Errorf("want an object with the key \"stages\"")
	}
	keys := topKeys()
	for _, v := range root.Items {
		switch {
		case v.Key == "stages":
			p.stages, err = parseStages(v, dir)
		case v.Key == "spec":
			err = v.Errorf("this is a SubmitPipelineRequest: submit it with shardy pipeline submit")
		case keys.Lookup(v.Key) == nil && stageKeys().Lookup(flagName(v.Key)) != nil:
			err = v.Errorf("this key belongs in a stage")
		default:
			p.settings, err = appendSettings(p.settings, keys, v, dir)
		}
		if err != nil {
			return p, err
		}
	}
	if p.stages == nil {
		return p, root.Errorf("the key \"stages\" is missing")
	}
	return p, nil
}

// topKeys returns new flags for the keys outside of the stages.
func topKeys() *pflag.FlagSet {
	c := new(runFlags).command()
	keys := new(pflag.FlagSet)
	cmdline.ReadNumbers(c)
	own := stageCommand(new(submit.Request)).Flags()
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(notInFile, f.Name) && (own.Lookup(f.Name) == nil || slices.Contains(inheritedFlags, f.Name)) {
			keys.AddFlag(f)
		}
	})
	keys.StringArray("stages", nil, "") // It is parsed separately, but errors must list it.
	return keys
}

// stageKeys returns new flags for the keys of a stage.
func stageKeys() *pflag.FlagSet {
	c := stageCommand(new(submit.Request))
	c.Flags().String("program", "", "")
	c.Flags().String("feed", "", "")
	c.Flags().Uint64("chunk-size", 0, "")
	cmdline.ReadNumbers(c)
	return c.Flags()
}

func flagName(key string) string {
	if key == "args" || key == "--" {
		return "arg"
	}
	return key
}

func parseStages(list *written.Value, dir string) (stages []fileStage, err error) {
	if list.Kind != written.List || len(list.Items) == 0 || len(list.Items) > pipeline.MaxStages {
		return nil, list.Errorf("want a list of 1 to %d stages", pipeline.MaxStages)
	}
	for i, v := range list.Items {
		s, err := parseStage(v, dir, i == 0)
		if err != nil {
			return nil, err
		}
		stages = append(stages, s)
	}
	return stages, nil
}

func parseStage(stage *written.Value, dir string, first bool) (s fileStage, err error) {
	if stage.Kind != written.Object {
		return s, stage.Errorf("want an object with the key \"program\"")
	}
	keys := stageKeys()
	s.feed = eventv1.StageFeed_STAGE_FEED_EACH
	for _, v := range stage.Items {
		s.settings, err = appendSettings(s.settings, keys, v, dir)
		if err != nil {
			return s, err
		}
		if first && (v.Key == "feed" || v.Key == "chunk-size") {
			return s, v.Errorf(`the first stage reads the input: set "split" or "chunk-size" outside of the stages`)
		}
		if !first && v.Key == "chunk-env" {
			return s, v.Errorf("only the chunks of the first stage have a file name and a number: remove this key")
		}
		s.dashed = s.dashed || v.Key == "--"
		if !first && s.dashed {
			return s, v.Errorf(`only the first stage has placeholders: use the key "args"`)
		}
		if v.Key == "feed" {
			s.feed = feeds[v.Text]
			if s.feed == 0 {
				return s, v.Errorf("%q: want each, gather or reduce", v.Text)
			}
		}
	}
	s.settings = slices.DeleteFunc(s.settings, func(x setting) bool {
		return x.flag == "program" || x.flag == "feed" || x.flag == "chunk-size"
	})
	s.program = keys.Lookup("program").Value.String()
	switch s.chunkBytes, err = keys.GetUint64("chunk-size"); {
	case s.program == "":
		return s, stage.Errorf("the key \"program\" is missing")
	case keys.Changed("chunk-size") && s.feed == eventv1.StageFeed_STAGE_FEED_EACH:
		return s, stage.Errorf(`"chunk-size" requires the feed gather or reduce`)
	}
	return s, err
}

// appendSettings sets the flag that an object's member names, and appends the values to settings.
func appendSettings(settings []setting, keys *pflag.FlagSet, member *written.Value, dir string) ([]setting, error) {
	flag := keys.Lookup(flagName(member.Key))
	if flag == nil {
		var known []string
		keys.VisitAll(func(f *pflag.Flag) { known = append(known, f.Name) })
		slices.Sort(known)
		return nil, member.Errorf("unknown key; the keys here are %s", strings.Join(known, ", "))
	}
	if flag.Changed && flag.Name == "arg" {
		return nil, member.Errorf(`"--", "arg" and "args" are the same key: remove one`)
	}
	flag.Changed = true
	values, pairs := []*written.Value{member}, member.Kind == written.Object && slices.Contains(pairKeys, flag.Name)
	if _, repeatable := flag.Value.(pflag.SliceValue); repeatable {
		if member.Kind != written.List && !pairs {
			return nil, member.Errorf("want a list%s",
				map[bool]string{true: " or an object"}[slices.Contains(pairKeys, flag.Name)])
		}
		values = member.Items
	}
	for _, v := range values {
		text, err := flagText(flag, v)
		if pairs && flag.Name == "param" && v.Kind != written.String {
			text, err = paramValues(v)
		}
		if err != nil {
			return nil, err
		}
		if pairs {
			if v.Key == "" || strings.Contains(v.Key, "=") {
				return nil, v.Errorf("want a name that is not empty and has no equals sign")
			}
			text = v.Key + "=" + text
		}
		if name, path, ok := strings.Cut(text, "="); ok && (flag.Name == "data" || flag.Name == "template") {
			text = name + "=" + resolve(dir, path)
		} else if slices.Contains(pathKeys, flag.Name) || flag.Name == "package" && isPackagePath(dir, text) {
			text = resolve(dir, text)
		}
		if err := flag.Value.Set(text); err != nil {
			return nil, v.Errorf("%s", strings.TrimPrefix(err.Error(), written.ErrText.Error()+": "))
		}
		s := setting{flag: flag.Name, value: text}
		if s.flag == "time-limit" { // Either flag overrides the other at an outer level.
			s = setting{flag: "fuel", value: keys.Lookup("fuel").Value.String(), timed: true}
		}
		settings = append(settings, s)
	}
	return settings, nil
}

// paramValues returns a JSON list of values, or a single one, as --param takes it.
func paramValues(list *written.Value) (string, error) {
	items := list.Items
	if list.Kind != written.List {
		items = []*written.Value{list}
	}
	var quoted []string
	for _, v := range items {
		if v.Kind != written.String && v.Kind != written.Number && v.Kind != written.Bool {
			return "", v.Errorf("want a string, a number, true or false")
		}
		quoted = append(quoted, sweep.Quote(v.Text))
	}
	return strings.Join(quoted, ","), nil
}

// isPackagePath reports whether the value of the key "package" is a path, as opposed to the name of an installed
// package.
func isPackagePath(dir, value string) bool {
	if !pythonjob.IsName(value) {
		return true
	}
	_, err := os.Stat(resolve(dir, value))
	return err == nil
}

var zeroFraction = regexp.MustCompile(`\.0+$`)

// flagText returns a JSON value as it is written on the command line, if its type suits the flag.
func flagText(flag *pflag.Flag, v *written.Value) (string, error) {
	switch kind := flag.Value.Type(); {
	case kind == "bool":
		if v.Kind != written.Bool {
			return "", v.Errorf("want true or false")
		}
	case strings.HasPrefix(kind, "string"):
		if v.Kind != written.String {
			return "", v.Errorf("want a string")
		}
	case v.Kind == written.Number:
		return zeroFraction.ReplaceAllString(v.Text, ""), nil // In JSON, 5.000 always means five.
	case v.Kind != written.String: // Only a string can hold a number such as 1_000.
		return "", v.Errorf("want a number")
	}
	return v.Text, nil
}

// resolve returns a path that is relative to dir. It does not clean the result, which would change
// its meaning if ".." follows a symbolic link.
func resolve(dir, path string) string {
	if path == "" || path == "-" || filepath.IsAbs(path) {
		return path
	}
	return dir + path
}

// apply sets those of f's flags that the command line has not set, adds the later stages to f, and
// returns the first stage's program.
func (p pipelineFile) apply(f *runFlags, flags *pflag.FlagSet) (program string, err error) {
	var typed []string
	flags.Visit(func(f *pflag.Flag) { typed = append(typed, f.Name) })
	set := func(o *submit.Options, flags *pflag.FlagSet, settings []setting, overridden []string) {
		for _, s := range settings {
			if err != nil || slices.Contains(overridden, s.flag) {
				continue
			}
			err = flags.Set(s.flag, s.value)
			if s.flag == "fuel" {
				o.Timed = s.timed
			}
		}
	}
	f.Sweep.Dashed = f.Sweep.Dashed || p.stages[0].dashed
	set(&f.Options, flags, p.settings, typed)
	typedForAll := slices.DeleteFunc(slices.Clone(typed), func(name string) bool {
		return !slices.Contains(inheritedFlags, name)
	})
	for _, s := range p.stages[1:] {
		stage, c := f.addStage(s.program, s.feed)
		stage.ChunkBytes = s.chunkBytes
		set(&stage.Request.Options, c.Flags(), s.settings, typedForAll)
	}
	set(&f.Options, flags, p.stages[0].settings, typed) // This comes last, so that the later stages do not inherit it.
	return p.stages[0].program, err
}
