package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/shardy-network/orchestrator/projections/transparency"
)

// The format is raised whenever an earlier release would misread a destination.
const (
	firstFormat = 1
	// dropsFormat is that of a destination from whose deployment history was dropped.
	dropsFormat = 2
	// largeFormat is that of a destination with a blob in pieces.
	largeFormat   = 3
	formatVersion = largeFormat
)

// A header is the content of deployment.BackupFile. Only its format ever changes.
type header struct {
	Format     int    `json:"format"`
	Deployment string `json:"deployment"`
	Keys       string `json:"keys"` // their fingerprint
}

// A manifest is one commit of a run.
type manifest struct {
	Number int64     `json:"number"`
	Time   time.Time `json:"time"`
	// Events holds the leaves from First up to Tree.Size, unless there are none. First is below the previous
	// manifest's size only if the history of an interrupted run was lost, and those leaves are then void, or if the
	// manifest begins a series.
	First  int64                 `json:"first"`
	Events object                `json:"events,omitzero"`
	Tree   transparency.Frontier `json:"tree"`
	Series series                `json:"series,omitzero"`
	// Base has the records of the log's base. Only the first manifest of a series with gaps has one.
	Base object `json:"base,omitzero"`
	// Drops is the number of the latest drop that the series has a base or an announcement for.
	Drops uint64 `json:"drops,omitempty"`
	// Last identifies the first and the last record of the last decision. Only the first has a time, without
	// which another history could have the same record.
	Last []bookmark `json:"last"`
	// Pending is like Last, for later records that are not committed yet although some of their content is.
	Pending []bookmark `json:"pending,omitempty"`
	Content []group    `json:"content,omitempty"`
	// Journal has the changes to the run's state. That of a complete backup has only the missing content.
	Journal object `json:"journal,omitzero"`
	// Replaces names earlier packs with deleted content, whose other blobs are in Content, and the packs of an
	// interrupted run whose history was lost.
	Replaces []string    `json:"replaces,omitempty"`
	Erased   bool        `json:"erased,omitempty"` // content was deleted, so no stray object may remain
	Chain    *chainPart  `json:"chain,omitempty"`  // earlier releases ignore it
	Complete *completion `json:"complete,omitempty"`
}

// A series is a copy of the log from its beginning, which later manifests continue. A run begins a new one if the log has
// dropped events that the destination lacks. The zero value is the first series, which has no gaps.
type series struct {
	Start int64 `json:"start"` // the number of its first manifest
	// These are fields of its base.
	Drop    uint64 `json:"drop"`
	Size    int64  `json:"size"`
	Dropped int64  `json:"dropped"`
}

// A completion marks a manifest as a backup that can be restored.
type completion struct {
	Cluster    bool   `json:"cluster"`
	Checkpoint string `json:"checkpoint"` // signed; empty if the orchestrator had none that the events reach
	NewEvents  int64  `json:"new_events"`
	Bytes      int64  `json:"bytes"` // written since the previous backup
	Missing    int64  `json:"missing"`
	// Earlier releases ignore these fields, and do not write them.
	Checked checkMark `json:"checked,omitzero"`
	Keys    string    `json:"keys,omitempty"`   // the SHA-256 of the file with the encrypted keys
	Signed  sizeList  `json:"signed,omitempty"` // the sizes of the checkpoints that follow those of the earlier backups
	Ledger  bool      `json:"ledger,omitempty"` // the deployment had a ledger
	// ChainFailed means that the orchestrator has not supplied the new blocks of that ledger.
	ChainFailed bool `json:"chain_failed,omitempty"`
}

type bookmark struct {
	Stream   string `json:"stream"`
	Revision uint64 `json:"revision"`
	ID       []byte `json:"id"`
	Checksum uint32 `json:"checksum"`
	Position uint64 `json:"position,omitempty"` // of a gap
}

// A group is a set of packs with their index, whose item i has the hashes of the blobs in Packs[i].
type group struct {
	Index object   `json:"index"`
	Packs []object `json:"packs"`
	// If Large is set, each pack has one piece of that blob, and each item of the index has the blob's hash.
	Large *largeBlob `json:"large,omitempty"`
}

// An object is a file with a compressed list of items. The zero value stands for an empty list.
type object struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

func (m *manifest) objects() []object {
	all := []object{m.Events, m.Journal, m.Base}
	for _, g := range m.Content {
		all = append(append(all, g.Index), g.Packs...)
	}
	if m.Chain != nil {
		for _, o := range m.Chain.Objects {
			all = append(all, o.object)
		}
	}
	return slices.DeleteFunc(all, func(o object) bool { return o == object{} })
}

func (m *manifest) packs() (all []object) {
	for _, g := range m.Content {
		all = append(all, g.Packs...)
	}
	return all
}

func (m *manifest) bytes() (n int64) {
	for _, o := range m.objects() {
		n += o.Size
	}
	return n
}

const (
	manifestDir = "manifests/"
	dataDir     = "data/"
	// The chain has a directory of its own, because an earlier release removes the objects in dataDir that it does
	// not know.
	chainDir = "chain/"
)

func manifestName(number int64) string { return fmt.Sprintf("%s%010d", manifestDir, number) }

func dataPrefix(number int64) string { return fmt.Sprintf("%s%010d/", dataDir, number) }

func chainPrefix(number int64) string { return fmt.Sprintf("%s%010d/", chainDir, number) }

var (
	objectName = regexp.MustCompile(`^(data|chain)/\d{10}/[A-Z2-7]{26}\.[a-z]+$`)
	inDataDir  = regexp.MustCompile(`^(data|chain)/\d{10}/.`) // also matches temporary files
)

// These are the limits on what is read. A pack of an earlier release may consist of one blob of 1 GiB.
const (
	maxDocumentBytes = 64 << 20
	maxObjectBytes   = 1<<30 + 64<<20
)

func parseManifest(data []byte, number int64) (*manifest, error) {
	m := new(manifest)
	if err := parseDocument(data, m); err != nil {
		return nil, err
	}
	switch {
	case m.Number != number:
		return nil, fmt.Errorf("it has the number %d", m.Number)
	case m.First < 0 || m.First > m.Tree.Size || (m.First == m.Tree.Size) != (m.Events == object{}):
		return nil, errors.New("its range of events is invalid")
	case m.Series.Start < 0 || m.Series.Start > number || (m.Series.Start == number) != (m.Base != object{}):
		return nil, errors.New("its series is invalid")
	case slices.ContainsFunc(m.objects(), func(o object) bool { return !objectName.MatchString(o.Name) }):
		return nil, errors.New("it lists an invalid name")
	case slices.ContainsFunc(m.Content, group.hasInvalidBlob):
		return nil, errors.New("it lists an invalid large blob")
	case m.Chain != nil && slices.ContainsFunc(m.Chain.Objects, func(o chainObject) bool { return o.Items < 0 }):
		return nil, errors.New("it lists an invalid object of the chain")
	case m.Complete != nil && !m.Complete.Signed.endsBy(m.Tree.Size):
		return nil, errors.New("its sizes of checkpoints are invalid")
	}
	return m, m.Tree.Validate()
}

func digest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// encodeDocument returns a line of JSON, and a line with its SHA-256.
func encodeDocument(v any) []byte {
	line, _ := json.Marshal(v) // cannot fail for the types of this package
	return fmt.Appendf(line, "\n%s\n", digest(line))
}

func parseDocument(data []byte, v any) error {
	line, sum, _ := bytes.Cut(data, []byte("\n"))
	if string(sum) != digest(line)+"\n" {
		return errors.New("it does not match its checksum")
	}
	return json.Unmarshal(line, v)
}

var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1)) // The options are valid.
		return e
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxObjectBytes), zstd.WithDecoderConcurrency(1)) // The options are valid.
		return d
	})
)

// appendItem appends an item to an uncompressed list.
func appendItem(list, item []byte) []byte {
	return append(binary.BigEndian.AppendUint32(list, uint32(len(item))), item...)
}

// listOf returns an uncompressed list of the items.
func listOf(items [][]byte) (list []byte) {
	for _, item := range items {
		list = appendItem(list, item)
	}
	return list
}

// parseItems splits an uncompressed list. The items alias it.
func parseItems(list []byte) (items [][]byte, _ error) {
	for len(list) > 0 {
		if len(list) < 4 || uint64(binary.BigEndian.Uint32(list)) > uint64(len(list)-4) {
			return nil, errors.New("its last item is truncated")
		}
		end := 4 + int(binary.BigEndian.Uint32(list))
		items, list = append(items, list[4:end:end]), list[end:]
	}
	return items, nil
}
