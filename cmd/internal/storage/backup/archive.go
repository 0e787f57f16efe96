package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// Name returns a location in the form in which it is recorded and shown: an absolute path, or a URL without
// credentials and settings.
func Name(at string) string {
	if !strings.Contains(at, "://") {
		if abs, err := filepath.Abs(at); err == nil {
			at = abs
		}
		return strings.ToValidUTF8(at, "?")
	}
	u, err := url.Parse(at)
	if err != nil {
		return safetext.RedactURL(at)
	}
	name := url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}
	if prefix := u.Query().Get("prefix"); prefix != "" {
		return name.String() + "?prefix=" + strings.ToValidUTF8(prefix, "?")
	}
	return name.String()
}

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

func damaged(name string, why any) error { return fmt.Errorf("%w: %s: %v", ErrDamaged, name, why) }

// An archive is an open destination.
type archive struct {
	*blobs.Objects
	name   string
	header header // zero for a destination that has never been used
}

// openArchive opens a destination for reading. It returns ErrNoBackup if that has never been used.
func openArchive(ctx context.Context, at string) (*archive, error) {
	objects, err := blobs.OpenObjects(ctx, at, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s does not exist", ErrNoBackup, Name(at))
	}
	if err != nil {
		return nil, err
	}
	a := &archive{Objects: objects, name: Name(at)}
	if err = a.readHeader(ctx); err == nil && a.header == (header{}) {
		err = fmt.Errorf("%w: %s has no file %s", ErrNoBackup, a.name, storage.BackupFile)
		if storage.IsBackup(at) {
			err = fmt.Errorf("%w. It was made by `shardy log backup`: copy it to DIR/log, and run `shardy log adopt --data-dir DIR`", err)
		}
	}
	if err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// createArchive opens a destination for writing. It refuses one that holds anything but backups.
func createArchive(ctx context.Context, at string) (*archive, error) {
	objects, err := blobs.OpenObjects(ctx, at, true)
	if err != nil {
		return nil, err
	}
	a := &archive{Objects: objects, name: Name(at)}
	if err = a.readHeader(ctx); err == nil && a.header == (header{}) {
		err = a.checkUnused(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

func (a *archive) checkUnused(ctx context.Context) error {
	for name, err := range a.List(ctx, "") {
		if strings.HasPrefix(name, "."+storage.BackupFile) { // An interrupted first run has left it.
			continue
		}
		if err == nil {
			err = a.readHeader(ctx) // Another run may just have written it.
		}
		if err == nil && a.header == (header{}) {
			err = refuse("%s holds no backups, but other files such as %q. Use an empty directory, or add prefix=NAME/ to a bucket's URL", a.name, name)
		}
		return err
	}
	return nil
}

func (a *archive) readHeader(ctx context.Context) error {
	data, err := a.Read(ctx, storage.BackupFile, maxDocumentBytes)
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return nil
	case err != nil:
		return err
	case json.Unmarshal(data, &a.header) != nil || a.header.Format < 1:
		return damaged(storage.BackupFile, "it does not name a format")
	case a.header.Format > formatVersion:
		return refuse("%s has format %d, and this release reads up to format %d. Use a newer release",
			a.name, a.header.Format, formatVersion)
	}
	return nil
}

// claim gives an unused destination to a deployment, and refuses that of another deployment. It also refuses other
// keys, because the run would overwrite those that the earlier backups need.
func (a *archive) claim(ctx context.Context, id string, k keys) error {
	want := header{Format: firstFormat, Deployment: id, Keys: k.fingerprint()}
	data := want.encode()
	if a.header == (header{}) {
		if err := a.Create(ctx, storage.BackupFile, data); err != nil && !errors.Is(err, blobs.ErrExists) {
			return err
		}
		if err := a.readHeader(ctx); err != nil {
			return err
		}
	}
	if a.header.Deployment != id {
		return refuse("%s holds the backups of deployment %s, not of deployment %s. Use another destination",
			a.name, a.header.Deployment, id)
	}
	if a.header.Keys != want.Keys {
		return refuse("the orchestrator has other keys than the backups in %s, for example because it was started with an empty data directory. "+
			"Put the earlier *.key files back (`shardy restore` into a spare directory yields them), or use a new destination", a.name)
	}
	switch err := a.Create(ctx, storage.BackupFile, data); {
	case err == nil:
		return refuse("the server of %s ignores conditional writes (If-None-Match), without which two runs could damage the backup. Use another server, or a directory", a.name)
	case !errors.Is(err, blobs.ErrExists):
		return err
	}
	return nil
}

func (h header) encode() []byte {
	data, _ := json.Marshal(h) // cannot fail
	return append(data, '\n')
}

// raiseFormat makes earlier releases refuse the destination.
func (a *archive) raiseFormat(ctx context.Context, format int) error {
	if a.header.Format >= format {
		return nil
	}
	raised := a.header
	raised.Format = format
	if err := a.Write(ctx, storage.BackupFile, raised.encode()); err != nil {
		return err
	}
	a.header = raised
	return nil
}

// numbers lists the numbers of the manifests in ascending order.
func (a *archive) numbers(ctx context.Context) (all []int64, _ error) {
	for name, err := range a.List(ctx, manifestDir) {
		if err != nil {
			return nil, err
		}
		if n, err := strconv.ParseInt(strings.TrimPrefix(name, manifestDir), 10, 64); err == nil && n > 0 &&
			manifestName(n) == name {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return all, nil
}

// lastNumber returns the number of the newest manifest, or 0.
func (a *archive) lastNumber(ctx context.Context) (int64, error) {
	all, err := a.numbers(ctx)
	return slices.Max(append(all, 0)), err
}

// readFile reads a file that must exist.
func (a *archive) readFile(ctx context.Context, name string, limit int64) ([]byte, error) {
	data, err := a.Read(ctx, name, limit)
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return nil, damaged(name, "it is missing")
	case errors.Is(err, blobs.ErrTooLarge):
		return nil, damaged(name, "it is too long")
	}
	return data, err
}

func (a *archive) readManifest(ctx context.Context, number int64) (*manifest, error) {
	data, err := a.readFile(ctx, manifestName(number), maxDocumentBytes)
	if err != nil {
		return nil, err
	}
	m, err := parseManifest(data, number)
	if err != nil {
		return nil, damaged(manifestName(number), err)
	}
	return m, nil
}

// readObject returns the verified bytes of an object.
func (a *archive) readObject(ctx context.Context, o object) ([]byte, error) {
	data, err := a.readFile(ctx, o.Name, min(o.Size, maxObjectBytes))
	if err == nil && digest(data) != o.SHA256 {
		return nil, damaged(o.Name, "it does not match its SHA-256")
	}
	return data, err
}

// readItems returns the verified items of an object.
func (a *archive) readItems(ctx context.Context, o object) (items [][]byte, _ error) {
	if o == (object{}) {
		return nil, nil
	}
	data, err := a.readObject(ctx, o)
	if err != nil {
		return nil, err
	}
	data, err = decompressor().DecodeAll(data, nil)
	if err == nil {
		items, err = parseItems(data)
	}
	if err != nil {
		return nil, damaged(o.Name, err)
	}
	return items, nil
}

// readIndex returns the hashes of the blobs in each pack of a group.
func (a *archive) readIndex(ctx context.Context, g group) ([][][32]byte, error) {
	items, err := a.readItems(ctx, g.Index)
	if err != nil {
		return nil, err
	}
	if len(items) != len(g.Packs) || slices.ContainsFunc(items, func(item []byte) bool { return len(item)%32 != 0 }) {
		return nil, damaged(g.Index.Name, "it does not fit its packs")
	}
	index := make([][][32]byte, len(items))
	for i, item := range items {
		for sum := range slices.Chunk(item, 32) {
			index[i] = append(index[i], [32]byte(sum))
		}
	}
	return index, nil
}

// writeItems stores an uncompressed list as an object in the directory of a manifest.
func (a *archive) writeItems(ctx context.Context, dir, kind string, list []byte) (object, error) {
	if len(list) == 0 {
		return object{}, nil
	}
	data := compressor().EncodeAll(list, nil)
	o := object{Name: dir + rand.Text()[:26] + "." + kind, Size: int64(len(data)), SHA256: digest(data)}
	return o, a.Write(ctx, o.Name, data)
}

func (a *archive) concurrentRun() error {
	return refuse("another backup is being written to %s, and this one has stopped to leave it intact", a.name)
}

// commit writes a manifest, unless another run has taken its number.
func (a *archive) commit(ctx context.Context, m *manifest) error {
	data := encodeDocument(m)
	if len(data) > maxDocumentBytes {
		return refuse("a manifest of %s would have %d bytes, limit %d. Use a new destination",
			a.name, len(data), maxDocumentBytes)
	}
	if slices.ContainsFunc(m.Content, group.isLarge) {
		if err := a.raiseFormat(ctx, largeFormat); err != nil {
			return err
		}
	}
	if m.Drops > 0 {
		if err := a.raiseFormat(ctx, dropsFormat); err != nil {
			return err
		}
	}
	err := a.Create(ctx, manifestName(m.Number), data)
	if !errors.Is(err, blobs.ErrExists) {
		return err
	}
	// The client of an object store repeats a write whose answer was lost.
	there, err := a.Read(ctx, manifestName(m.Number), maxDocumentBytes)
	if err == nil && !bytes.Equal(there, data) {
		return a.concurrentRun()
	}
	return err
}

// tidy removes the objects that a committed manifest has made useless. It may be repeated.
func (a *archive) tidy(ctx context.Context, m *manifest) error {
	c := catalogue{manifests: []*manifest{m}}
	everywhere := m.Erased || len(m.Replaces) > 0
	if everywhere {
		var err error
		if c, err = a.readCatalogue(ctx, m.Number); err != nil {
			return err
		}
	}
	needed := map[string]bool{}
	for _, m := range c.manifests {
		for _, o := range m.objects() {
			needed[o.Name] = !c.replaced[o.Name]
		}
	}
	for dir, prefixOf := range map[string]func(int64) string{dataDir: dataPrefix, chainDir: chainPrefix} {
		if !everywhere {
			dir = prefixOf(m.Number)
		}
		for name, err := range a.List(ctx, dir) {
			if err == nil && !needed[name] && name > prefixOf(1) && name < prefixOf(m.Number+1) {
				err = a.Delete(ctx, name)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
