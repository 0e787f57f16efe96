package submit

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
)

// A --data file or directory larger than maxEmbeddedFile is not embedded in the program. It is
// uploaded as blobs of up to PartBytes, which each worker fetches once.
const (
	maxEmbeddedFile = 1 << 20
	PartBytes       = 16 << 20
)

// dataReader collects the files of a program's --data flags.
type dataReader struct {
	ws               *Workspace
	embedAll, hidden bool

	files            []link.File
	parts            []dataPart
	smallShared      map[string]extent
	embedded, shared uint64 // in bytes; embedded includes the program
}

// A dataPart is one blob of the shared data. It may span several files of a directory.
type dataPart struct {
	extents []extent
	size    int
}

func (p dataPart) read() ([]byte, error) {
	if len(p.extents) == 1 {
		return p.extents[0].read()
	}
	part := make([]byte, 0, p.size)
	for _, e := range p.extents {
		data, err := e.read()
		if err != nil {
			return nil, err
		}
		part = append(part, data...)
	}
	return part, nil
}

// readDataFiles returns the files for a program of the given size, and sets p.SharedData.
func readDataFiles(ws *Workspace, p *ProgramOptions, program int) ([]link.File, error) {
	r := &dataReader{ws: ws, embedAll: p.EmbedAll, hidden: p.includesHidden(), embedded: uint64(program)}
	r.smallShared = map[string]extent{}
	p.smallShared = r.smallShared
	for _, d := range p.Data {
		name, path, _ := strings.Cut(d, "=")
		if name == "" || path == "" || path == "-" {
			return nil, Usagef("--data %q: want NAME=FILE or NAME=DIRECTORY", d)
		}
		add := r.addFile
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			add = r.addDirectory
		}
		if err := add(name, path); err != nil {
			return nil, fmt.Errorf("--data %s: %w", d, err)
		}
	}
	if len(r.parts) > 0 {
		p.SharedData = Chunks{Load: func(i int) ([]byte, error) { return r.parts[i].read() }}
		for _, part := range r.parts {
			p.SharedData.Sizes = append(p.SharedData.Sizes, part.size)
		}
	}
	return r.files, nil
}

func (r *dataReader) addFile(name, path string) error {
	in, err := openInput(r.ws, path)
	switch {
	case err != nil:
		return err
	case in.rest != nil:
		return Usagef("%s is not a regular file and exceeds %s: save it to a file first", path, FormatBytes(MaxInput))
	case in.file == "":
		return r.embed(name, in.Data)
	case in.Size <= maxEmbeddedFile || r.embedAll:
		return r.embedFile(name, path)
	}
	return r.share(name, in.file, in.Size, in.modTime, false)
}

// addDirectory embeds all the files below a directory, or shares them all.
func (r *dataReader) addDirectory(name, path string) error {
	files, err := r.ws.ListFiles(path, r.hidden)
	switch {
	case err != nil:
		return err
	case len(files) == 0:
		return Usagef("the directory contains no files")
	case len(files) > link.MaxDataEntries:
		return Usagef("%d files exceed the limit of %d", len(files), link.MaxDataEntries)
	}
	total, first := int64(0), len(r.parts)
	for _, f := range files {
		total += f.Info.Size()
	}
	for _, f := range files {
		name := strings.TrimSuffix(name, "/") + "/" + filepath.ToSlash(f.Name)
		if total <= maxEmbeddedFile || r.embedAll || f.Info.Size() == 0 {
			err = r.embedFile(name, f.Path)
		} else {
			err = r.share(name, f.Path, f.Info.Size(), f.Info.ModTime().UnixNano(), len(r.parts) > first)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *dataReader) embedFile(name, path string) error {
	data, err := r.ws.ReadInput(path, link.MaxProgram)
	if err != nil {
		return err
	}
	return r.embed(name, data)
}

func (r *dataReader) embed(name string, data []byte) error {
	if r.embedded += uint64(len(data)); r.embedded > link.MaxProgram {
		return Usagef("the program and its embedded files exceed %s in total: put the files into one directory, and give that to `shardy run` with --data",
			FormatBytes(link.MaxProgram))
	}
	r.files = append(r.files, link.File{Name: name, Data: data})
	return nil
}

// share adds a file to the shared data. If pack is set, it first fills the last part. Otherwise it
// starts a new one, so that its blobs stay the same when other flags change.
func (r *dataReader) share(name, path string, size, modTime int64, pack bool) error {
	if r.shared += uint64(size); r.shared > job.MaxSharedBytes {
		return Usagef("the large files total %s, but at most %s is supported", FormatBytes(r.shared), FormatBytes(job.MaxSharedBytes))
	}
	for at := int64(0); at < size; pack = true {
		if !pack || r.parts[len(r.parts)-1].size == PartBytes {
			r.parts = append(r.parts, dataPart{})
		}
		part := &r.parts[len(r.parts)-1]
		n := min(size-at, int64(PartBytes-part.size))
		part.extents = append(part.extents, extent{file: path, offset: at, size: int(n), modTime: modTime})
		part.size += int(n)
		at += n
	}
	if len(r.parts) > job.MaxShared {
		return Usagef("the large files have more than %d parts: put them into one directory, and give that with --data", job.MaxShared)
	}
	if size <= maxEmbeddedFile {
		r.smallShared[name] = extent{file: path, size: int(size), modTime: modTime}
	}
	r.files = append(r.files, link.File{Name: name, Shared: uint32(size)})
	return nil
}
