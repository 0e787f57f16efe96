package provenance

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// OutputsSuffix, after the name of a provenance file, names the file with the outputs that no subject holds as they are.
const OutputsSuffix = ".outputs"

// maxPathBytes is the limit of a path on Linux.
const maxPathBytes = 4096

// CheckPath refuses a path that another machine cannot follow, or that names another file once it is cleaned.
func CheckPath(name string) error {
	if name == "-" {
		return Uncheckedf("a provenance file cannot describe standard input: save it to a file, and name that")
	}
	if !IsRelative(name) || len(name) > maxPathBytes {
		return Uncheckedf("a provenance file has only relative paths in UTF-8: name %.200s by one, or by a symbolic link", name)
	}
	dir := "."
	for element := range strings.SplitSeq(filepath.ToSlash(name), "/") {
		if element == ".." {
			if info, err := os.Lstat(dir); err != nil || !info.IsDir() {
				return Uncheckedf(`%.200s has ".." after a symbolic link or a missing directory: name the file directly`, name)
			}
		}
		dir = filepath.Join(dir, element)
	}
	return nil
}

// openRegular opens a file and returns its size. It refuses pipes and devices first, because opening those may block.
func openRegular(name string) (*os.File, int64, error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, 0, err
	}
	if !info.Mode().IsRegular() {
		return nil, 0, Uncheckedf("%s is not a regular file", name)
	}
	f, err := os.Open(name)
	return f, info.Size(), err
}

// HashFile returns the digest of a regular file.
func HashFile(ctx context.Context, name string) (Sum, error) {
	f, size, err := openRegular(name)
	if err != nil {
		return Sum{}, err
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { f.Close() })()
	h := sha256.New()
	n, err := io.Copy(h, io.LimitReader(f, size+1))
	if err == nil && n != size { // Files in /proc claim to be empty.
		err = Uncheckedf("%s changed while it was being read", name)
	}
	return Sum(h.Sum(nil)), cmp.Or(context.Cause(ctx), err)
}

// CheckFiles compares files with their digests. It does not reveal the actual digest of a file, because a statement
// can name any file on this machine.
func CheckFiles(ctx context.Context, files []File) error {
	for _, f := range files {
		sum, err := HashFile(ctx, f.Name)
		if err != nil {
			return err
		}
		if sum != f.Digest.SHA256 {
			return Differencef("%s differs from its recorded digest", f.Name)
		}
	}
	return nil
}

// Outputs provides the claimed outcome of each chunk.
type Outputs struct {
	List []Output
	// Read returns the content of an output that has not failed.
	Read func(chunk int) ([]byte, error)
	// Open, if set, gives access to the same content without reading it into memory.
	Open func(chunk int) (*io.SectionReader, error)
}

// Section returns the content of an output that has not failed.
func (o Outputs) Section(chunk int) (*io.SectionReader, error) {
	if o.Open != nil {
		return o.Open(chunk)
	}
	data, err := o.Read(chunk)
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), err
}

// EachSection is like Each for outputs that may be large.
func (o Outputs) EachSection(do func(chunk int, content *io.SectionReader) error) error {
	for i, output := range o.List {
		if output.Failure != "" {
			continue
		}
		content, err := o.Section(i)
		if err != nil {
			return err
		}
		if err := do(i, content); err != nil {
			return err
		}
	}
	return nil
}

// Each calls do for the outputs that have not failed, in order.
func (o Outputs) Each(do func(chunk int, data []byte) error) error {
	for i, output := range o.List {
		if output.Failure != "" {
			continue
		}
		data, err := o.Read(i)
		if err != nil {
			return err
		}
		if err := do(i, data); err != nil {
			return err
		}
	}
	return nil
}

// subjectsBySum returns the names of the subjects. An output that equals one of them is not stored again.
func (s *Statement) subjectsBySum() map[Sum]string {
	names := map[Sum]string{}
	for _, f := range s.Subject {
		names[f.Digest.SHA256] = f.Name
	}
	return names
}

// A location is the position of an output in a subject or, without one, in the file with the [OutputsSuffix].
type location struct {
	Output
	subject string
	offset  int64
}

// locations returns those of s.Outputs and then of s.Intermediate, and the size of the file with the [OutputsSuffix].
func (s *Statement) locations() (all []location, size int64) {
	subjects := s.subjectsBySum()
	concatenated := int64(0)
	for i, output := range slices.Concat(s.Outputs, s.Intermediate) {
		at := location{Output: output, subject: subjects[output.SHA256]}
		switch {
		case s.Concatenated && i < len(s.Outputs):
			at.subject = s.Subject[0].Name
			at.offset = concatenated
			concatenated += int64(output.Size)
		case at.subject == "":
			at.offset = size
			size += int64(output.Size)
		}
		all = append(all, at)
	}
	return all, size
}

// Unstored returns the numbers of the outputs that must be concatenated in the file with the [OutputsSuffix]. The
// numbers of s.Intermediate follow those of s.Outputs.
func (s *Statement) Unstored() (numbers []int) {
	all, _ := s.locations()
	for i, at := range all {
		if at.Size > 0 && at.subject == "" {
			numbers = append(numbers, i)
		}
	}
	return numbers
}

// storedOutputs returns the outputs of the statement in a provenance file. Each read compares one with its digest.
func (s *Statement) storedOutputs(ctx context.Context, file string) (last, intermediate Outputs) {
	all, _ := s.locations()
	outputs := func(list []Output, first int, noun string) Outputs {
		open := func(chunk int) (*io.SectionReader, error) {
			want := all[first+chunk]
			name := cmp.Or(want.subject, file+OutputsSuffix)
			content, err := openPart(ctx, name, want)
			if errors.Is(err, errOtherContent) {
				err = Differencef("the %s of chunk %d in %s differs from its recorded digest", noun, chunk, name)
			}
			return content, cmp.Or(context.Cause(ctx), err)
		}
		read := func(chunk int) ([]byte, error) {
			content, err := open(chunk)
			if err != nil {
				return nil, err
			}
			data := make([]byte, content.Size())
			_, err = io.ReadFull(content, data)
			return data, err
		}
		return Outputs{List: list, Read: read, Open: open}
	}
	return outputs(s.Outputs, 0, "output"), outputs(s.Intermediate, len(s.Outputs), "intermediate output")
}

var errOtherContent = errors.New("the content differs from its digest")

// openPart compares an output in a file with its digest, and returns it. A large one is read again when it is used.
func openPart(ctx context.Context, name string, at location) (*io.SectionReader, error) {
	size := int64(at.Size)
	content := io.NewSectionReader(namedFile{ctx: ctx, name: name}, at.offset, size)
	if size <= maxChunkBytes {
		data := make([]byte, size)
		if _, err := io.ReadFull(content, data); err != nil {
			return nil, err
		}
		content = io.NewSectionReader(bytes.NewReader(data), 0, size)
	}
	sum, err := hashContent(io.NewSectionReader(content, 0, size))
	if err == nil && sum != at.SHA256 {
		err = errOtherContent
	}
	return content, err
}

// A namedFile opens a regular file for each read, so it needs no closing.
type namedFile struct {
	ctx  context.Context
	name string
}

// ReadAt fails with errOtherContent if the file is too short.
func (n namedFile) ReadAt(p []byte, offset int64) (int, error) {
	f, size, err := openRegular(n.name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if offset < 0 || int64(len(p)) > size-offset {
		return 0, errOtherContent
	}
	read, err := f.ReadAt(p, offset)
	return read, cmp.Or(context.Cause(n.ctx), err)
}

func hashContent(r io.Reader) (Sum, error) {
	h := sha256.New()
	_, err := io.Copy(h, r)
	return Sum(h.Sum(nil)), err
}

// A Converter adds to files all that a command writes for some outputs. It MUST NOT write to those files, and MUST
// refuse an output that would displace the results of other chunks.
type Converter func(outputs Outputs, files *Files) error

// Files holds the digests of the files that a command would write.
type Files struct {
	sums     map[string]Sum
	dir      string          // the output directory, if there is one
	reserved map[string]bool // the paths in dir that belong to a chunk
}

// Convert returns the files for some outputs.
func (convert Converter) Convert(outputs Outputs) (*Files, error) {
	files := &Files{sums: map[string]Sum{}, reserved: map[string]bool{}}
	return files, convert(outputs, files)
}

// Write adds a file with the content that write produces.
func (f *Files) Write(name string, write func(io.Writer) error) error {
	if !IsRelative(name) || len(f.sums) == maxItems {
		return Uncheckedf("the output has more than %d files, or one whose path is absolute or not UTF-8", maxItems)
	}
	h := sha256.New()
	err := write(h)
	f.sums[filepath.Clean(name)] = Sum(h.Sum(nil))
	return err
}

// Copy adds a file with the content of r.
func (f *Files) Copy(name string, r io.Reader) error {
	return f.Write(name, func(w io.Writer) error {
		_, err := io.Copy(w, r)
		return err
	})
}

// Reserve declares that a path in the output directory belongs to a chunk, even if that has failed. A file at or below
// that path would be taken for a result, so it must be one.
func (f *Files) Reserve(dir, name string) {
	f.dir = dir
	f.reserved[filepath.Clean(name)] = true
}

// List returns the files, sorted by name.
func (f *Files) List() List[File] {
	list := List[File]{}
	for _, name := range slices.Sorted(maps.Keys(f.sums)) {
		list = append(list, NewFile(name, f.sums[name]))
	}
	return list
}

// compare returns a difference unless the subjects are exactly these files.
func (f *Files) compare(subjects []File) error {
	rest := maps.Clone(f.sums)
	for _, subject := range subjects {
		name := filepath.FromSlash(subject.Name)
		if rest[name] != subject.Digest.SHA256 {
			return Differencef("%s does not follow from the outputs of the chunks", subject.Name)
		}
		delete(rest, name)
	}
	if len(rest) > 0 {
		return Differencef("the subjects lack %d of the files that follow from the outputs of the chunks", len(rest))
	}
	return nil
}

// countOthers returns the number of files in the output directory that belong to no chunk, without the command's markers.
func (f *Files) countOthers(ctx context.Context) (n int, err error) {
	if f.dir == "" {
		return 0, nil
	}
	err = fs.WalkDir(os.DirFS(f.dir), ".", func(name string, entry fs.DirEntry, err error) error {
		path := filepath.Join(f.dir, name)
		if err != nil || entry.IsDir() || f.sums[path].valid() {
			return cmp.Or(context.Cause(ctx), err)
		}
		for above := filepath.FromSlash(name); above != "."; above = filepath.Dir(above) {
			if f.reserved[above] {
				return Differencef("%s is among the results, but no chunk has produced it", path)
			}
			if filepath.Base(above)[0] == '.' { // File managers add hidden files to any directory.
				break
			}
		}
		if !strings.HasPrefix(name, ".shardy-") {
			n++
		}
		return nil
	})
	return n, err
}
