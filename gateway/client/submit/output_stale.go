package submit

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// leftovers returns the names of the outputs in the directory that this run has not written.
func (w *dirWriter) leftovers() (names []string, err error) {
	current := make(map[string]bool, len(w.written))
	for _, output := range w.written {
		current[output.name] = true
	}
	names = slices.Clone(w.names)
	if names == nil {
		entries, err := os.ReadDir(w.dir)
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			n, err := strconv.ParseUint(entry.Name(), 10, 32)
			if err == nil && fmt.Sprint(n) == entry.Name() && entry.IsDir() {
				names = append(names, entry.Name())
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		if current[name] {
			return true
		}
		_, err := os.Lstat(filepath.Join(w.dir, name))
		return err != nil
	}), nil
}

// withLeftovers tells the user if a run that has failed with err leaves outputs of an earlier run beside its own. They
// are not deleted, because a mistake in a command must not destroy results that it has not replaced.
func (w *dirWriter) withLeftovers(err error) error {
	old, _ := w.leftovers() // The error of the run matters more.
	if len(old) == 0 {
		return err
	}
	text := fmt.Sprintf("%s still has %s from an earlier run, such as %s, beside %d from this one: "+
		"repeat the run before you use the directory", w.dir, phrase.Count(len(old), "stale output"), old[0], len(w.written))
	if w.ws.Quiet {
		return fmt.Errorf("%w; %s", err, text)
	}
	w.ws.Logf("%s", text)
	return err
}
