package submit

import (
	"archive/tar"
	"cmp"
	"io"
	"path/filepath"
	"strconv"

	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// converter describes the files that "shardy run" writes. table is nil unless the output is one.
func (b *Batch) converter(f *Request, table *sweepOutput) provenance.Converter {
	return func(outputs provenance.Outputs, files *provenance.Files) error {
		if b.pipe == nil && !f.joinsOutputs() && len(outputs.List) != b.Count() {
			return provenance.Differencef("the number of outputs is %d, but that of the chunks is %d", len(outputs.List), b.Count())
		}
		switch form := f.outputOptions(); {
		case table != nil:
			return table.convert(outputs, files)
		case form.ToDir():
			return form.convertToDir(b.Names, outputs, files)
		}
		return files.Write(f.Output, func(w io.Writer) error { return concatenate(outputs, w, f.HeaderOnce) })
	}
}

func concatenate(outputs provenance.Outputs, to io.Writer, headerOnce bool) error {
	headers := &headerWriter{to: to}
	if headerOnce {
		to = headers
	}
	buf := make([]byte, 256<<10)
	err := outputs.EachSection(func(chunk int, content *io.SectionReader) error {
		headers.next = uint32(chunk)
		_, err := io.CopyBuffer(to, content, buf)
		return err
	})
	return cmp.Or(err, headers.endHeader())
}

// convertToDir adds the files that a dirWriter writes.
func (f OutputOptions) convertToDir(names []string, outputs provenance.Outputs, files *provenance.Files) error {
	name := strconv.Itoa
	if f.Files {
		name = func(chunk int) string { return names[chunk] }
	}
	for chunk := range outputs.List {
		files.Reserve(f.To, name(chunk))
	}
	return outputs.EachSection(func(chunk int, content *io.SectionReader) error {
		path := filepath.Join(f.To, name(chunk))
		if !f.Archives {
			return files.Copy(path, content)
		}
		return walkFiles(content, func(h *tar.Header, content io.Reader) error {
			if h.Typeflag == tar.TypeDir {
				return nil
			}
			return files.Copy(filepath.Join(path, h.Name), content)
		})
	})
}

// convert adds the files that download writes.
func (o *sweepOutput) convert(outputs provenance.Outputs, files *provenance.Files) error {
	outcome := func(task int) (tasktable.Outcome, error) {
		if claimed := outputs.List[task]; claimed.Failure != "" {
			return tasktable.Outcome{Failure: claimed.Failure, Stderr: claimed.Stderr}, nil
		}
		output, err := outputs.Section(task)
		if err != nil {
			return tasktable.Outcome{}, err
		}
		return o.success(output)
	}
	err := files.Write(o.file, func(w io.Writer) error {
		_, err := o.table.Write(w, outcome)
		return err
	})
	if err != nil || o.dir == "" {
		return err
	}
	return OutputOptions{To: o.dir, Archives: true}.convertToDir(nil, outputs, files)
}
