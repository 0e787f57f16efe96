package submit

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// This file writes the directories with the files of tasks, and replaces them without harm to the user's files.
//
// A record holds the digests of the files that were written to each directory, and a file is deleted only if it has such
// a digest. All other files are the user's. They follow a task that has the same results in the new run, even to another
// number, and are otherwise moved to keptDir. A lost or damaged record, as after a crash, can thus only cause a file to
// be kept.

const (
	// keptDir has a subdirectory with the user's files for each task whose results were replaced or removed.
	keptDir = "shardy-kept"
	// recordDir has the record of each task's directory.
	recordDir = ".shardy-written"

	maxRecordBytes = 64 << 20
	maxLabelBytes  = 120
)

// A record describes what was written for a task.
type record struct {
	Task  string          `json:"task"`
	Files map[string]bool `json:"files"` // see fileKey
}

// A taskDirs is an output directory with a subdirectory for each task. It is not safe for concurrent use.
type taskDirs struct {
	Dir string
	// OnlyResults keeps the user's files out of all tasks' directories, where "shardy verify" would refuse them.
	OnlyResults bool

	kept map[[sha256.Size]byte][]string // the directories that were made in keptDir, by their encoded records' digests
}

// Kept returns the directories to which files were moved, in sorted order.
func (s *taskDirs) Kept() []string {
	return slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(s.kept))...)))
}

func (s *taskDirs) recordPath(name string) string {
	sum := sha256.Sum256([]byte(filepath.ToSlash(name)))
	return filepath.Join(s.Dir, recordDir, hex.EncodeToString(sum[:16]))
}

// Remove removes the named directory, if it exists. next is the path of its unpacked replacement, which need not exist.
// That takes the place of a missing record, because earlier releases wrote none.
func (s *taskDirs) Remove(name, next string) error {
	dir := filepath.Join(s.Dir, name)
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var old record
	encoded, err := written.File(s.recordPath(name), maxRecordBytes)
	if err != nil || json.Unmarshal(encoded, &old) != nil {
		old, _ = describe(next, name)
	}
	err = eachFile(dir, func(path, key string) error {
		if old.Files[key] {
			return os.Remove(path)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if !removeEmpty(dir) {
		if err := s.keep(dir, old.Task, sha256.Sum256(encoded)); err != nil {
			return err
		}
	}
	return os.RemoveAll(s.recordPath(name))
}

var unsafeInName = regexp.MustCompile(`[^\pL\pN=.,+-]+`)

// keep moves a file of the user's, or a directory of such files, to a new name in keptDir.
func (s *taskDirs) keep(dir, task string, identity [sha256.Size]byte) error {
	label := unsafeInName.ReplaceAllString(task, "_")
	label = strings.Trim(strings.ToValidUTF8(label[:min(len(label), maxLabelBytes)], ""), "._")
	base := filepath.Join(s.Dir, keptDir, cmp.Or(label, "task"))
	if err := os.MkdirAll(filepath.Dir(base), 0o755); err != nil {
		return err
	}
	to := base
	for n := 2; exists(to); n++ {
		to = fmt.Sprint(base, "~", n)
	}
	if err := os.Rename(dir, to); err != nil {
		return err
	}
	if s.kept == nil {
		s.kept = map[[sha256.Size]byte][]string{}
	}
	s.kept[identity] = append(s.kept[identity], to)
	return nil
}

// Install makes an unpacked directory the named one, which must have been removed. task identifies the task in all runs.
func (s *taskDirs) Install(name, unpacked, task string) error {
	r, err := describe(unpacked, task)
	if err != nil {
		return err
	}
	encoded, err := json.Marshal(r)
	if err := cmp.Or(err, os.MkdirAll(filepath.Join(s.Dir, recordDir), 0o755)); err != nil {
		return err
	}
	if err := os.WriteFile(s.recordPath(name), encoded, 0o666); err != nil {
		return err
	}
	dir := filepath.Join(s.Dir, name)
	if err := os.Rename(unpacked, dir); err != nil {
		return err
	}
	identity := sha256.Sum256(encoded)
	from := s.kept[identity]
	if len(from) == 0 || s.OnlyResults {
		return nil
	}
	err = merge(from[0], dir)
	if removeEmpty(from[0]) {
		s.kept[identity] = from[1:]
		_ = os.Remove(filepath.Join(s.Dir, keptDir)) // It stays unless it is empty.
	}
	return err
}

// RecordFile records the present content of a file beside the tasks' directories, such as their table.
func (s *taskDirs) RecordFile(name string) error {
	path := filepath.Join(s.Dir, name)
	if !hasContent(path) {
		return nil
	}
	key, err := fileKey(path, name)
	if err := cmp.Or(err, os.MkdirAll(filepath.Join(s.Dir, recordDir), 0o755)); err != nil {
		return err
	}
	return os.WriteFile(s.recordPath(name), []byte(key), 0o666)
}

// KeepEdited moves such a file to keptDir, unless it has the recorded content.
func (s *taskDirs) KeepEdited(name string) error {
	path := filepath.Join(s.Dir, name)
	if !hasContent(path) {
		return nil
	}
	recorded, _ := written.File(s.recordPath(name), maxRecordBytes) // Without a record, the file is kept.
	key, err := fileKey(path, name)
	if err != nil || key == string(recorded) {
		return err
	}
	return s.keep(path, name, sha256.Sum256(recorded))
}

func hasContent(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode().IsRegular() && info.Size() > 0
}

// describe returns the record of a directory's present files.
func describe(dir, task string) (record, error) {
	r := record{Task: task, Files: map[string]bool{}}
	return r, eachFile(dir, func(_, key string) error {
		r.Files[key] = true
		return nil
	})
}

// eachFile visits the regular files in a directory. It follows no symbolic link.
func eachFile(dir string, visit func(path, key string) error) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		key, err := fileKey(path, strings.TrimPrefix(path, filepath.Clean(dir)))
		if err != nil {
			return err
		}
		return visit(path, key)
	})
}

// fileKey returns the digest of a file's content and of its name within the task's directory.
func fileKey(path, name string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	fmt.Fprintf(h, "%q", filepath.ToSlash(name))
	_, err = io.Copy(h, f)
	return hex.EncodeToString(h.Sum(nil)), err
}

// removeEmpty removes the directories at and below dir that have no files, and reports whether dir was one.
func removeEmpty(dir string) bool {
	if !isRealDir(dir) {
		return false
	}
	entries, _ := os.ReadDir(dir) // A directory that cannot be read stays.
	for _, entry := range entries {
		removeEmpty(filepath.Join(dir, entry.Name()))
	}
	return os.Remove(dir) == nil
}

// merge moves a file or a directory, except for the files that would replace something, as an edited result would.
func merge(from, to string) error {
	if _, err := os.Lstat(to); errors.Is(err, fs.ErrNotExist) {
		return os.Rename(from, to)
	}
	if !isRealDir(from) || !isRealDir(to) {
		return nil
	}
	entries, err := os.ReadDir(from)
	for _, entry := range entries {
		err = cmp.Or(err, merge(filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name())))
	}
	return err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func isRealDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}
