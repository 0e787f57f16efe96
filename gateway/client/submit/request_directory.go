package submit

import (
	"os"
	"path/filepath"
	"strings"
)

// notForDirectories lists the flags that the command for a directory does not repeat. They do not
// apply to it, or are added separately.
var notForDirectories = []string{
	"split", "chunk-size", "header-line", "delimiter", "no-quotes", "record-start", "header-once", "output",
}

// checkInputIsFile refuses a directory as the input unless it is split into files, and gives the
// command that does so.
func (f *Request) checkInputIsFile(ws *Workspace) error {
	if info, err := os.Stat(f.Input); f.Split == "files" || f.Input == "-" || err != nil || !info.IsDir() {
		return nil
	}
	args := []string{"--split", "files"}
	output := f.Output
	info, err := os.Stat(output)
	unusable := output == "-" || output == "" || err == nil && !info.IsDir() || ws.DeclareOutputFiles(output, nil, f.Input) != nil
	if unusable && !f.joinsOutputs() && !f.hasTable() && !f.Detach {
		dir := filepath.Clean(f.Input)
		if abs, err := filepath.Abs(dir); err == nil && strings.Trim(filepath.Base(dir), ".") == "" {
			dir = abs // The output must not lie inside the input.
		}
		output = dir + "-out"
	}
	if output != "-" && output != "" {
		args = append(args, "--output", output)
	}
	return Usagef("%s is a directory; to process each of its files: %s", f.Input, f.Typed.line(ws, notForDirectories, args...))
}
