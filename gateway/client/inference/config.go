package inference

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/modelconfig"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

const maxConfigBytes = 16 << 20

// configFiles returns the configuration in --model-config, or else that beside the model or its tokenizer.
func configFiles(ws *submit.Workspace, model string, f *Request) modelconfig.Files {
	files := modelconfig.Files{Read: func(path string) ([]byte, error) {
		if f.Replay != nil && f.Replay.Root.Confine(path) != nil { // If the run had read it, it would be an input in the root.
			return nil, os.ErrNotExist
		}
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		if !info.Mode().IsRegular() { // Reading a pipe could block.
			return nil, errors.New("not a regular file")
		}
		return ws.ReadInput(path, maxConfigBytes)
	}}
	switch f.ConfigDir {
	case "none":
	case "":
		files.Dirs = slices.Concat(configDirs(model), configDirs(f.Tokens.tokenizerFile()))
	default:
		files.Dirs = []string{f.ConfigDir}
	}
	return files
}

// configDirs returns the directory of a file. Hugging Face's repositories keep exports in a directory named onnx, whose
// parent is added.
func configDirs(file string) []string {
	if file == "" || file == "-" {
		return nil
	}
	dir := filepath.Dir(file)
	absolute, err := filepath.Abs(dir)
	if err == nil && strings.EqualFold(filepath.Base(absolute), "onnx") {
		return []string{dir, filepath.Join(dir, "..")}
	}
	return []string{dir}
}

func configError(err error) error {
	return submit.Usagef("%w: correct the file, or ignore the configuration with --model-config none", err)
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
