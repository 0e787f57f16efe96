package submit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// chunkEnvBytes is the space that a task leaves for the variables of --chunk-env.
const chunkEnvBytes = 8 << 10

// A sweepReader reads the parameters, templates and files of a sweep.
type sweepReader struct {
	ws  *Workspace
	req *Request
	// script is the file name of the Python script, or "" for a WASI program. inRoot says that the program's working
	// directory is /, where some names are reserved.
	script string
	inRoot bool

	command     sweep.Command
	stdinReader string // the flag that reads the command's standard input
}

// readSweep returns the tasks of a sweep, and moves the arguments and variables of f into them.
func readSweep(ctx context.Context, ws *Workspace, file string, module []byte, f *Request) (p Chunks, err error) {
	r := &sweepReader{ws: ws, req: f}
	switch {
	case pythonjob.IsScript(file, module):
		r.script = filepath.Base(file)
	case link.IsProgram(module):
		r.inRoot = link.WorkingDirectory(module) == "/"
	default:
		return p, cmp.Or(refuseUncompiled(file, module), Usagef("%s is neither a WASI program nor a script, so it has no arguments", file))
	}
	if file == "-" {
		r.stdinReader = "the program"
	}
	if _, err := f.settings(); err != nil {
		return p, err
	}
	r.command = sweep.Command{Args: f.Args, Env: f.Env, Paths: f.Sweep.Paths, Open: r.open, Stat: r.stat, IsTaken: r.isTaken}
	if err := r.readTexts(); err != nil {
		return p, err
	}
	axes, names, err := r.readAxes()
	if err != nil {
		return p, err
	}
	grid, err := sweep.NewGrid(axes)
	if err == nil {
		err = grid.KeepLocal(f.Sweep.Local)
	}
	if err != nil {
		return p, usage(err)
	}
	p.tasks, err = sweep.NewPlan(ctx, grid, r.command, maxLargeInput-chunkEnvBytes)
	if err != nil {
		return p, cmp.Or(context.Cause(ctx), usage(err))
	}
	p.notes = p.tasks.Notes
	if !f.Sweep.hasParameters() {
		p.Names = names
	}
	r.noteUnreadStdin()
	f.Args = nil
	f.Env = nil
	f.inChunks = true
	return p, nil
}

// stat implements sweep.Command.Stat. A replay does not look outside its root.
func (r *sweepReader) stat(name string) (fs.FileInfo, error) {
	if replay := r.req.Replay; replay != nil {
		if err := replay.Root.Confine(name); err != nil {
			return nil, err
		}
	}
	return os.Stat(name)
}

// claim must precede the reading of a file that a flag names, because that may be standard input.
func (r *sweepReader) claim(flag, name string) error {
	switch {
	case name != "-" && name != "/dev/stdin":
		return nil
	case r.stdinReader != "":
		return Usagef("%s and %s cannot both come from stdin: specify a file for one of them", r.stdinReader, flag)
	case r.ws.InIsTerminal:
		return Usagef("%s: a sweep does not read a terminal: specify a file", flag)
	}
	r.stdinReader = flag
	return nil
}

func (r *sweepReader) read(flag, name string) (string, error) {
	if err := r.claim(flag, name); err != nil {
		return "", err
	}
	data, err := r.ws.ReadInput(name, MaxInput)
	return string(data), err
}

// noteUnreadStdin warns a user who has redirected standard input, as for a run without parameters.
func (r *sweepReader) noteUnreadStdin() {
	stdin, isFile := r.ws.In.(*os.File)
	if !isFile || r.stdinReader != "" || r.req.IsGiven("input") || r.req.Sweep.Stdin != "" {
		return
	}
	if info, err := stdin.Stat(); err == nil && (info.Size() > 0 || info.Mode()&fs.ModeNamedPipe != 0) {
		r.ws.Logf("a sweep does not read standard input: if the tasks need it, add --input -")
	}
}

// readTexts reads the templates and the input that all tasks share.
func (r *sweepReader) readTexts() (err error) {
	f := r.req
	for _, pair := range f.Sweep.Templates {
		name, file, _ := strings.Cut(pair, "=")
		target := path.Clean(name)
		if file == "" || target == "." || !sweep.IsRelative(name) || strings.ContainsAny(name, "{\x00") {
			return Usagef("--template %q: want NAME=FILE, where NAME is a relative path without placeholders", pair)
		}
		if r.isReserved(target) {
			return Usagef("--template %q: that name is reserved in the working directory: choose another", pair)
		}
		if r.overlapsData(target) && r.readsOriginal(target) {
			return Usagef("--template %q cannot change /data/%s: let the program open the relative path, "+
				"or choose a name outside of --data", pair, target)
		}
		if err := r.readTemplate("--template", file, target); err != nil {
			return err
		}
	}
	if f.Sweep.Stdin != "" {
		return r.readTemplate("--stdin-template", f.Sweep.Stdin, "")
	}
	if f.IsGiven("input") && f.Split == "" {
		r.command.Input, err = r.read("--input", f.Input)
	}
	return err
}

func (r *sweepReader) readTemplate(flag, file, target string) error {
	content, err := r.read(flag, file)
	if err != nil {
		return err
	}
	if strings.Contains(content, "\x00") { // Placeholders in UTF-16 would not be found.
		return Usagef("%s: %s is binary or UTF-16: save it as UTF-8", flag, file)
	}
	content = strings.TrimPrefix(content, "\ufeff")
	r.command.Texts = append(r.command.Texts, sweep.Text{Source: file, Path: target, Content: content})
	return nil
}

// readAxes returns the axes of --split files, --params and each --param, and the names of the files.
func (r *sweepReader) readAxes() (axes []sweep.Axis, files []string, err error) {
	f := r.req
	parse := sweep.ParseParam
	if f.hasFirstRules() {
		parse = sweep.ParseFirstParam
	}
	var lists []sweep.Axis
	for _, text := range f.Sweep.Params {
		axis, err := parse(text)
		if err != nil {
			return nil, nil, Usagef("--param %s: %w", phrase.Clip(text, 80), err)
		}
		axis.Dir = f.Sweep.ParamDir
		lists = append(lists, axis)
	}
	if f.Split == "files" {
		dir, err := splitDir(r.ws, f.Input, f.Hidden)
		if err := cmp.Or(r.checkOutside(f.Input), err); err != nil {
			return nil, nil, err
		}
		files = dir.Names
		r.command.Files = map[string]sweep.File{}
		for i, e := range dir.extents {
			r.command.Files[filepath.ToSlash(files[i])] = sweep.File{Size: int64(e.size), Read: e.read, Content: e}
		}
		values := func(i int) ([]string, error) { return []string{filepath.ToSlash(dir.Names[i])}, nil }
		axes = append(axes, sweep.Axis{Names: []string{sweep.FileParam}, Len: len(files), Values: values})
	}
	if f.Sweep.Table != "" {
		axis, err := r.readTable(r.missingNames(slices.Concat(axes, lists)))
		if _, invalid := errors.AsType[*dataset.InputError](err); invalid {
			err = Usagef("--params: %w", err)
		}
		if err != nil {
			return nil, nil, err
		}
		axes = append(axes, axis)
	}
	return append(axes, lists...), files, nil
}

// missingNames returns the placeholders that none of the axes defines.
func (r *sweepReader) missingNames(axes []sweep.Axis) []string {
	names := sweep.Placeholders(strings.Join(slices.Concat(r.command.Args, r.command.Env), "\n"))
	for _, text := range r.command.Texts {
		names = append(names, sweep.Placeholders(text.Content)...)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return slices.ContainsFunc(axes, func(a sweep.Axis) bool { return a.Names[0] == name })
	})
}

func (r *sweepReader) readTable(expected []string) (axis sweep.Axis, err error) {
	name := r.req.Sweep.Table
	if err := cmp.Or(r.claim("--params", name), r.ws.DeclareInput(name)); err != nil {
		return axis, err
	}
	rows, err := dataset.OpenRows(name, r.ws.In, expected)
	if err != nil {
		return axis, err
	}
	defer rows.Close()
	store, err := sweep.NewStore("")
	if err != nil {
		return axis, err
	}
	r.req.Sweep.rows = store
	axis, err = sweep.TableAxis(rows, r.req.Sweep.Decimal, r.req.Sweep.Local, store)
	if sourceName(name) != "" {
		axis.Dir, _ = filepath.Split(name)
	}
	r.ws.AddNotes(rows.Notes...)
	return axis, err
}

// open implements sweep.Command.Open.
func (r *sweepReader) open(name string) (files []sweep.File, err error) {
	if r.ws.OnlyFiles {
		if err := r.req.CheckPaths(name); err != nil {
			return nil, usage(err)
		}
	}
	info, err := os.Stat(name)
	listed := []DirFile{{Path: name, Info: info}}
	switch {
	case err != nil:
	case info.IsDir():
		listed, err = r.ws.ListFiles(name, r.req.Hidden)
		err = cmp.Or(r.checkOutside(name), err)
	case info.Mode().IsRegular():
		err = r.ws.DeclareInput(name)
	default:
		err = fmt.Errorf("%s is neither a regular file nor a directory", name)
	}
	if err != nil {
		return nil, err
	}
	if len(listed) == 0 {
		return nil, fmt.Errorf("%s contains no files", name)
	}
	for _, f := range listed {
		e, err := wholeFile(f)
		if err != nil {
			return nil, err
		}
		files = append(files, sweep.File{Path: filepath.ToSlash(f.Name), Size: f.Info.Size(), Read: e.read, Content: e})
	}
	return files, nil
}

// checkOutside refuses an output in an input directory, from which the next run would upload it.
func (r *sweepReader) checkOutside(dir string) error {
	if r.req.ToStdout() {
		return nil
	}
	return r.ws.DeclareOutputFiles(r.req.Output, nil, dir)
}

func (r *sweepReader) isReserved(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return top == r.script || r.inRoot && link.IsReserved(top)
}

// isTaken implements sweep.Command.IsTaken. A task's file must not replace shared data, or a module that a script imports.
func (r *sweepReader) isTaken(name string) bool {
	return r.isReserved(name) || r.script != "" && path.Ext(name) == ".py" || r.overlapsData(name)
}

// readsOriginal reports whether the program would open a file below /data instead of its copy in the working directory.
func (r *sweepReader) readsOriginal(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return r.script != "" || strings.Contains(strings.Join(slices.Concat(r.command.Args, r.command.Env), "\n"), "/data/"+top)
}

func (r *sweepReader) overlapsData(name string) bool {
	return slices.ContainsFunc(r.req.Data, func(pair string) bool {
		shared, _, _ := strings.Cut(pair, "=")
		shared = path.Clean(shared)
		return strings.HasPrefix(name+"/", shared+"/") || strings.HasPrefix(shared, name+"/")
	})
}

// unescapeArguments treats the arguments after "--" in a run without parameters as a sweep would, so that a forgotten
// --param is an error.
func (f *Request) unescapeArguments() error {
	for i := 0; f.Sweep.Dashed && i < len(f.Args); i++ {
		t, err := sweep.ParseTemplate(f.Args[i], nil)
		if err != nil {
			return Usagef("argument %d: %w", i+1, err)
		}
		f.Args[i] = t.Fill(nil)
	}
	return nil
}

// explainOldRuntime implements Batch.Explain for a sweep.
func explainOldRuntime(c *operatorv1.FailedChunk) string {
	if !strings.Contains(c.Stderr, "the environment variable '=") {
		return ""
	}
	return "the deployment's Python runtime is too old for sweeps: its operator must build and add it again"
}
