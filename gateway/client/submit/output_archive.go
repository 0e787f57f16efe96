package submit

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// markerFile marks a directory whose subdirectories were unpacked from archives, and may be replaced.
const markerFile = ".shardy-outputs"

// markOutputDir marks an empty directory, and refuses one that has other content and no mark.
func markOutputDir(dir string) error {
	marker := filepath.Join(dir, markerFile)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	if isRegular(marker) { // It is looked for last, because an equal command may be marking the directory.
		return nil
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), ".shardy-") })
	if len(entries) > 0 {
		return Usagef("--output-files writes into the subdirectories of %s, which has other content: choose a new or empty directory", dir)
	}
	return os.WriteFile(marker, []byte("shardy run --output-files replaces the results in the subdirectories here.\n"), 0o666)
}

// taskDirs returns the set for the directories that a run writes in dir.
func (f *Request) taskDirs(dir string) *taskDirs {
	return &taskDirs{Dir: dir, OnlyResults: f.Recorder != nil}
}

// replaceWithArchive replaces the named directory, once its archive is unpacked. task is as in taskDirs.Install.
func (w *dirWriter) replaceWithArchive(name, task string, archive *io.SectionReader) error {
	dir := filepath.Join(w.dir, name)
	return withTempPath(dir, func(unpacked string) error {
		if err := unpackFiles(unpacked, archive); err != nil {
			return contentError{fmt.Errorf("%s: %w", dir, err)}
		}
		if err := w.removeFor(name, unpacked); err != nil {
			return err
		}
		return w.archives.Install(name, unpacked, task)
	})
}

// reportKept tells the user where their files are, if any had to leave the directories of tasks.
func reportKept(ws *Workspace, dirs *taskDirs) {
	if kept := dirs.Kept(); len(kept) > 0 {
		ws.Warn("files that are not recorded as results were moved to " + firstNames(kept))
	}
}
