// Package modelconfig reads the files in which Hugging Face's libraries record how a model's inputs are prepared and
// how its outputs are pooled. It reports the settings that it cannot express, so that none is dropped silently.
package modelconfig

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

// Files gives access to a model's configuration. The zero value has no files.
type Files struct {
	Dirs []string // each file is taken from the first directory that has it
	Read func(path string) ([]byte, error)
}

// decode reads the named JSON file into a value. It returns the file's path, or "" if there is no such file.
func (f Files) decode(name string, into any) (string, error) {
	for _, dir := range f.Dirs {
		path := filepath.Join(dir, name)
		data, err := f.Read(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = json.Unmarshal(bytes.TrimPrefix(data, []byte("\ufeff")), into)
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", path, err)
		}
		return path, nil
	}
	return "", nil
}
