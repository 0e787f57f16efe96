package limits

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// Edit sets those fields of the settings file that change returns, and keeps the others. It creates the file if
// necessary, and writes nothing unless the new settings are valid. The old ones need not be.
func (src Source) Edit(change func(Settings) (map[string]any, error)) error {
	file, err := filepath.EvalSymlinks(src.File)
	if err != nil {
		file = src.File
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	lock, err := durable.Lock(file + ".lock")
	if errors.Is(err, durable.ErrLocked) {
		return fmt.Errorf("another command is changing %s; try again", file)
	} else if err != nil {
		return err
	}
	defer func() { _ = durable.Unlock(lock) }()
	data, err := written.File(file, maxFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		data = []byte("{}")
	} else if err != nil {
		return err
	}
	old, _, err := src.parse(data)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	changes, err := change(old)
	if err != nil || len(changes) == 0 {
		return err
	}
	data, err = src.merge(data, changes)
	if err != nil {
		return err
	}
	return durable.Replace(file, data, []byte("\n"))
}

// merge returns the text of a settings file with the changes, if that is valid.
func (src Source) merge(data []byte, changes map[string]any) ([]byte, error) {
	fields, err := written.Fields(data)
	if err != nil {
		return nil, err
	}
	merged := map[string]any{}
	for name, field := range fields {
		merged[name] = json.RawMessage(field.Value)
	}
	maps.Copy(merged, changes)
	data, err = json.MarshalIndent(merged, "", "  ")
	if err != nil {
		return nil, err
	}
	if len(data) >= maxFileBytes {
		return nil, fmt.Errorf("the settings would exceed %d bytes", maxFileBytes)
	}
	s, _, err := src.parse(data)
	if err != nil {
		return nil, err
	}
	return data, src.validate(s)
}

// Fields returns the settings by their names in the file.
func (s Settings) Fields() (fields map[string]json.RawMessage) {
	data, _ := json.Marshal(s) // Numbers and strings always encode.
	_ = json.Unmarshal(data, &fields)
	return fields
}
