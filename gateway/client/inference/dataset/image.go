package dataset

import (
	"context"
	"errors"
	"fmt"
	"image"
	"io"
	"io/fs"
	"os"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

// An imageFile is an image whose header has been read.
type imageFile struct {
	path, name string
	index      int // among all files, including those that are skipped
	header     raster.Header
}

// ReadImages returns one sample per image file. names has the display name of each file. Up to
// [ImageOptions.MaxFailures] files that cannot be read are left out, and listed in [Samples.Skipped].
func (r *Reader) ReadImages(paths, names []string) (*Samples, error) {
	list := imageList{maxFailures: r.Images.MaxFailures}
	for i, path := range paths {
		list.files = append(list.files, imageFile{path: path, name: names[i], index: i})
	}
	err := list.filter(func(f *imageFile) (err error) {
		f.header, err = readImage(f.path, f.name, raster.ReadHeader)
		return err
	})
	if err != nil {
		return nil, err
	}
	t, err := newImageTarget(r.Inputs)
	if err != nil {
		return nil, err
	}
	if err := t.configure(r.Metadata, r.Images); err != nil {
		return nil, err
	}
	if list.maxFailures > 0 {
		// The samples are numbered before the first is sent, so damaged pixel data has to be found now.
		if err := list.filter(func(f *imageFile) error { return f.decode(func(*raster.Image) {}) }); err != nil {
			return nil, err
		}
	}
	t.files = list.files
	slices.SortFunc(list.skipped, func(a, b SkippedSample) int { return a.index - b.index })
	s := &Samples{Count: len(t.files), Images: t, Read: t.read, Skipped: list.skipped}
	for _, f := range t.files {
		s.names = append(s.names, f.name)
	}
	if i := slices.IndexFunc(t.files, func(f imageFile) bool { return f.header.Deep }); i >= 0 {
		if t.deep = !t.port.Type.Whole() || t.span > 255; !t.deep {
			s.Notes = append(s.Notes, fmt.Sprintf("images with 16 bits, such as %s, are rounded to 8 bits because the network's input is %s", t.files[i].name, t.port.Type))
		}
	}
	return s, s.checkNames()
}

// An imageList has the files of a run that are not known to be broken.
type imageList struct {
	files       []imageFile
	skipped     []SkippedSample
	maxFailures int
}

// filter calls check for every file, in parallel, and removes those that fail.
func (l *imageList) filter(check func(*imageFile) error) error {
	const batch = 256 // bounds the work that follows a failure which ends the run
	var kept []imageFile
	for files := range slices.Chunk(l.files, batch) {
		for i, err := range inParallel(len(files), func(i int) error { return check(&files[i]) }) {
			switch {
			case err == nil:
				kept = append(kept, files[i])
			case len(l.skipped) < l.maxFailures:
				l.skipped = append(l.skipped, SkippedSample{Reason: err, index: files[i].index})
			case l.maxFailures > 0:
				return inputErrorf("more files are broken than --max-failures %d allows: %w", l.maxFailures, err)
			default:
				return withSkipHint(err, len(l.files))
			}
		}
	}
	if l.files = kept; len(kept) == 0 {
		return inputErrorf("no image can be read: %w", l.skipped[0].Reason)
	}
	return nil
}

// withSkipHint names the flag that skips a broken file, if it is one of several.
func withSkipHint(err error, files int) error {
	if files == 1 {
		return err
	}
	return fmt.Errorf("%w (--max-failures N skips up to N such files)", err)
}

// inParallel calls do with each index below n, on all CPUs, and returns its results.
func inParallel(n int, do func(i int) error) []error {
	errs := make([]error, n)
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i := range n {
		group.Go(func() error {
			errs[i] = do(i)
			return nil
		})
	}
	_ = group.Wait() // The errors are in errs.
	return errs
}

// read implements [Samples.Read].
func (t *ImageTarget) read(at, count int) ([]byte, error) {
	samples := make([][]byte, count)
	for _, err := range inParallel(count, func(i int) error {
		return t.files[at+i].decode(func(m *raster.Image) { samples[i] = t.encode(t.canvasOf(at + i).Render(m)) })
	}) {
		if err != nil {
			return nil, withSkipHint(err, len(t.files))
		}
	}
	return slices.Concat(samples...), nil
}

// decodedPixels limits the pixels of all images that are in memory at once.
var decodedPixels = semaphore.NewWeighted(raster.MaxPixels)

// decode calls use with the decoded image.
func (f *imageFile) decode(use func(*raster.Image)) error {
	pixels := int64(f.header.Size.X * f.header.Size.Y)
	if err := decodedPixels.Acquire(context.Background(), pixels); err != nil {
		return err
	}
	defer decodedPixels.Release(pixels)
	m, err := OpenImage(f.path, f.name)
	if err != nil {
		return err
	}
	if m.Header != f.header {
		return inputErrorf("%s has changed during the run", f.name)
	}
	use(m)
	return nil
}

// CheckImage checks the header of an image file and returns the size of the upright image. name is used in errors.
func CheckImage(path, name string) (image.Point, error) {
	h, err := readImage(path, name, raster.ReadHeader)
	return h.Size, err
}

// OpenImage decodes an image file. name is used in errors.
func OpenImage(path, name string) (*raster.Image, error) { return readImage(path, name, raster.Decode) }

func readImage[T any](path, name string, read func(*io.SectionReader) (T, error)) (result T, err error) {
	f, err := os.Open(path)
	if err != nil {
		return result, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return result, err
	}
	result, err = read(io.NewSectionReader(f, 0, info.Size()))
	if _, fromDisk := errors.AsType[*fs.PathError](err); err != nil && !fromDisk {
		err = inputErrorf("%s %w", name, err)
	}
	return result, err
}
