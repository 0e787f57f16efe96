package chain

import (
	"errors"
	"os"
)

// writeFile writes and syncs a file in a directory under construction. The caller must sync the
// directory to make the entry durable.
func writeFile(path string, data ...[]byte) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for _, d := range data {
		if _, err := f.Write(d); err != nil {
			return err
		}
	}
	return f.Sync()
}
