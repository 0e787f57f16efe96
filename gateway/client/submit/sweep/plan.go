package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/events/safetext"
)

const (
	// FileParam is the parameter that --split files defines.
	FileParam = "file"
	// VariablePrefix begins the variable that holds each parameter. Random numbers derive from the chunk, so without
	// these variables, replicates whose number is in no placeholder would all be equal.
	VariablePrefix = "SHARDY_PARAM_"
	// maxTextBytes limits the parts of a task that are made in memory: its command line, and all its templates.
	maxTextBytes = 16 << 20
)

// A Text is the content of a template file.
type Text struct {
	Source  string // the user's file
	Path    string // the task's file, or "" for standard input
	Content string
}

// Command describes what each task of a sweep receives. All its texts but Input may have placeholders.
type Command struct {
	Args  []string
	Env   []string // NAME=VALUE
	Texts []Text
	Input string // standard input, unless one of Texts is

	Paths []string // the parameters whose values name files or directories to send
	// Files holds the file for each value of FileParam, if --split files defines it. Unless a placeholder uses that
	// parameter, the file is standard input.
	Files map[string]File
	// Open returns the file at a path, or those below it.
	Open func(path string) ([]File, error)
	// Stat is like os.Stat. It is applied to values that may be paths.
	Stat func(path string) (fs.FileInfo, error)
	// IsTaken reports whether a task cannot have a file at a relative path.
	IsTaken func(path string) bool
}

// A Plan makes the chunks of a sweep. Its methods are safe for concurrent use.
type Plan struct {
	*Grid
	Notes []string

	command     Command
	args        []Template
	env         []named
	configs     []named
	stdin       Template
	used        []bool                  // by parameter
	sorted      []int                   // the parameters that are sent, in the order of their names
	attachments []map[string]attachment // by parameter and value; nil for a parameter that is not a path
	stdinParam  int                     // the parameter whose file is standard input, or -1
	sizes       []uint32
	maxChunk    int
}

// named is the template of a variable or a file.
type named struct {
	name string
	Template
}

// NewPlan checks every task, so that nothing is computed if one of them is invalid or has more than maxChunk bytes.
func NewPlan(ctx context.Context, g *Grid, c Command, maxChunk int) (*Plan, error) {
	p := &Plan{Grid: g, command: c, used: make([]bool, len(g.Names)), stdinParam: -1, maxChunk: maxChunk}
	for i := range g.Names {
		if !g.local[i] {
			p.sorted = append(p.sorted, i)
		}
	}
	slices.SortFunc(p.sorted, func(a, b int) int { return cmp.Compare(g.Names[a], g.Names[b]) })
	if err := p.parseTemplates(); err != nil {
		return nil, err
	}
	if err := p.attachFiles(); err != nil {
		return nil, err
	}
	for i, name := range g.Names {
		if g.local[i] && p.isNeeded(i) {
			return nil, fmt.Errorf("--local-column %s: the tasks need that value for a placeholder or a file", name)
		}
	}
	p.sizes = make([]uint32, g.Len)
	for i := range g.Len {
		size, err := p.measure(i)
		if err == nil && size > int64(maxChunk) {
			err = fmt.Errorf("the task's files and input exceed %d MiB: pass large files with --data", (maxChunk+1<<19)>>20)
		}
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return nil, fmt.Errorf("%s: %w", g.Describe(i), err)
		}
		p.sizes[i] = uint32(size)
	}
	p.noteUnused()
	p.noteUnsent()
	for _, axis := range g.axes {
		if err := p.noteValues(axis); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// isNeeded reports whether the command uses a parameter other than through its variable.
func (p *Plan) isNeeded(param int) bool {
	return p.used[param] || param == p.stdinParam || p.attachments[param] != nil
}

func (p *Plan) parseTemplates() (firstErr error) {
	parse := func(source, text string) Template {
		t, err := ParseTemplate(text, p.Names)
		if err != nil && firstErr == nil {
			firstErr = fmt.Errorf("%s: %w", source, err)
		}
		for _, param := range t.params {
			p.used[param] = true
		}
		return t
	}
	for i, arg := range p.command.Args {
		p.args = append(p.args, parse(fmt.Sprint("argument ", i+1), arg))
	}
	for _, variable := range p.command.Env {
		name, value, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, VariablePrefix) || strings.Contains(name, "{") {
			return fmt.Errorf("--env %s: in a sweep, a name cannot have placeholders or begin with %s", name, VariablePrefix)
		}
		p.env = append(p.env, named{name: name, Template: parse("--env "+name, value)})
	}
	if p.command.Input != "" {
		p.stdin = Template{texts: []string{p.command.Input}}
	}
	for _, text := range p.command.Texts {
		t := parse(text.Source, text.Content)
		if text.Path == "" {
			p.stdin = t
		} else {
			p.configs = append(p.configs, named{name: text.Path, Template: t})
		}
	}
	return firstErr
}

// A task is a chunk whose files have not been read.
type task struct {
	framing.Header        // Its files have no data.
	files          []File // parallel to Header.Files
	stdin          File
}

func (t *task) add(f File) {
	t.files = append(t.files, f)
	t.Files = append(t.Files, framing.File{Path: f.Path})
}

func filled(path string, t Template, values []string) File {
	read := func() ([]byte, error) { return []byte(t.Fill(values)), nil }
	return File{Path: path, Size: int64(t.size(values)), Read: read}
}

func (p *Plan) task(number int) (t task, err error) {
	values, err := p.Values(number)
	if err != nil {
		return t, err
	}
	for _, i := range p.sorted {
		if a, ok := p.attachments[i][values[i]]; ok {
			values[i] = a.value
			t.attach(a)
		}
		t.Env = append(t.Env, VariablePrefix+p.Names[i]+"="+values[i])
	}
	if p.commandSize(values) > min(p.maxChunk, maxTextBytes) { // Many placeholders for a long value could otherwise fill the memory.
		return t, errors.New("the task's arguments and variables exceed the size of a chunk: pass long values as files")
	}
	for _, v := range p.env {
		t.Env = append(t.Env, v.name+"="+v.Fill(values))
	}
	for _, arg := range p.args {
		t.Args = append(t.Args, arg.Fill(values))
	}
	for _, c := range p.configs {
		t.add(filled(c.name, c.Template, values))
	}
	t.stdin = filled("", p.stdin, values)
	if p.stdinParam >= 0 {
		t.stdin = p.command.Files[values[p.stdinParam]]
	}
	return t, nil
}

// commandSize returns the size of the arguments and of the values of --env, with their placeholders replaced.
func (p *Plan) commandSize(values []string) (n int) {
	for _, v := range p.env {
		n += v.size(values)
	}
	for _, arg := range p.args {
		n += arg.size(values)
	}
	return n
}

func (p *Plan) measure(number int) (int64, error) {
	t, err := p.task(number)
	if err != nil {
		return 0, err
	}
	hasZero := func(text string) bool { return strings.Contains(text, "\x00") }
	if slices.ContainsFunc(t.Env, hasZero) || slices.ContainsFunc(t.Args, hasZero) {
		return 0, errors.New("a value or an argument contains a zero byte")
	}
	size := int64(len(t.Append(nil))) + t.stdin.Size
	texts := int64(0)
	for _, f := range append(t.files, t.stdin) {
		if f.Content == nil {
			texts += f.Size
		}
	}
	if texts > maxTextBytes {
		return 0, fmt.Errorf("the task's templates and input exceed %d MiB: pass large files with --path or --data", maxTextBytes>>20)
	}
	for _, f := range t.files {
		size += f.Size
	}
	return size, checkDistinct(t.files)
}

// Size returns the size of a task's chunk.
func (p *Plan) Size(number int) int { return int(p.sizes[number]) }

// Chunk returns the chunk of a task.
func (p *Plan) Chunk(number int) ([]byte, error) {
	t, err := p.task(number)
	if err != nil {
		return nil, err
	}
	for i, f := range t.files {
		t.Files[i].Data, err = f.Read()
		if err != nil {
			return nil, err
		}
	}
	input, err := t.stdin.Read()
	return append(t.Append(make([]byte, 0, p.Size(number))), input...), err
}

// Parts returns the variables and arguments of a task, its files and its standard input, without reading any of them.
func (p *Plan) Parts(number int) (env, args []string, files []File, stdin File, _ error) {
	t, err := p.task(number)
	return t.Env, t.Args, t.files, t.stdin, err
}

// Source is like Chunk, but the files are read on demand.
func (p *Plan) Source(number int) (io.ReaderAt, error) {
	t, err := p.task(number)
	if err != nil {
		return nil, err
	}
	chunk := new(Joined)
	add := func(f File) error {
		if f.Content != nil {
			chunk.Add(f.Content, f.Size)
			return nil
		}
		data, err := f.Read()
		chunk.AddBytes(data)
		return err
	}
	command := framing.Header{Env: t.Env, Args: t.Args}.Append(nil)
	end := len(command) - 1
	chunk.AddBytes(command[:end])
	for _, f := range t.files {
		chunk.AddBytes(framing.AppendFileEntry(nil, f.Path, uint32(f.Size)))
		if err := add(f); err != nil {
			return nil, err
		}
	}
	chunk.AddBytes(command[end:])
	return chunk, add(t.stdin)
}

// CommandLine returns a task as it would be typed into a shell, with its values and files in a comment.
func (p *Plan) CommandLine(program string, number int) (string, error) {
	t, err := p.task(number)
	if err != nil {
		return "", err
	}
	var words []string
	for _, variable := range t.Env[len(p.sorted):] {
		name, value, _ := strings.Cut(variable, "=")
		words = append(words, safetext.QuoteShell(name)+"="+safetext.QuoteShell(value))
	}
	for _, word := range append([]string{program}, t.Args...) {
		words = append(words, safetext.QuoteShell(word))
	}
	line := strings.Join(words, " ") + "  # " + p.Describe(number)
	if len(t.files) > 0 {
		line += "; " + phrase.Count(len(t.files), "file")
	}
	if t.stdin.Size > 0 {
		line += "; " + phrase.Count(t.stdin.Size, "byte") + " of input"
	}
	return line, nil
}
