package transparency

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/durable"
)

// A tree's directory contains these files:
//
//	tile/<L>/<N>   full tiles, named as in c2sp.org/tlog-tiles; immutable once the edge file covers them;
//	               those of level 0 are removed when they precede the horizon
//	positions      log position of the last record of each full level 0 tile; 8 bytes each, big-endian
//	edge           the tree's size and its partial tiles
//	checkpoints    the signed checkpoints
//	sizes          the size of every checkpoint that was published
//	cluster-sizes  the same for all members of a cluster
//	scope          states that the tree has no foreign leaves
//	2/             the same files for the successor of a tree that has foreign leaves
//	restore-<ID>/  the same files for the tree of a restored log
//	lock           locked by the writing process
const (
	edgeFile         = "edge"
	positionsFile    = "positions"
	checkpointsFile  = "checkpoints"
	sizesFile        = "sizes"
	clusterSizesFile = "cluster-sizes"
	scopeFile        = "scope"
)

// ErrLocked is returned when another process has the directory open for writing.
var ErrLocked = durable.ErrLocked

// ErrDamaged means that one of the tree's files is corrupt. The file can be rebuilt from the log.
var ErrDamaged = errors.New("tree file is damaged")

// edgeTag starts the edge file. It is followed by the tree size (8 bytes), the applied log position
// (8 bytes), the hashes of the partial tiles from level 0 upwards, and the SHA-256 of all preceding
// bytes. Numbers are big-endian.
const edgeTag = "shardy tree 1\n"

// prunedEdgeTag replaces edgeTag once a level 0 tile is not stored. The position is then followed by edge.firstTile
// (8 bytes), and the hashes by edge.dropped.
const prunedEdgeTag = "shardy tree 2\n"

func encodeEdge(e *edge, at events.Position) []byte {
	tag := edgeTag
	if e.firstTile > 0 {
		tag = prunedEdgeTag
	}
	b := append(make([]byte, 0, 4096), tag...)
	b = binary.BigEndian.AppendUint64(b, uint64(e.size))
	b = binary.BigEndian.AppendUint64(b, uint64(at))
	if e.firstTile > 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(e.firstTile))
	}
	for _, l := range e.levels {
		b = append(b, encodeHashes(l)...)
	}
	b = append(b, e.dropped...)
	sum := sha256.Sum256(b)
	return append(b, sum[:]...)
}

func decodeEdge(b []byte) (*edge, events.Position, error) {
	body, ok := bytes.CutPrefix(b, []byte(edgeTag))
	header := 16
	pruned := !ok
	if pruned {
		body, ok = bytes.CutPrefix(b, []byte(prunedEdgeTag))
		header += 8
	}
	if !ok || len(body) < header+sha256.Size {
		return nil, 0, fmt.Errorf("%w: %s: invalid header", ErrDamaged, edgeFile)
	}
	sum := sha256.Sum256(b[:len(b)-sha256.Size])
	if !bytes.Equal(sum[:], b[len(b)-sha256.Size:]) {
		return nil, 0, fmt.Errorf("%w: %s: checksum mismatch", ErrDamaged, edgeFile)
	}
	size, at := binary.BigEndian.Uint64(body), events.Position(binary.BigEndian.Uint64(body[8:]))
	rest := body[header : len(body)-sha256.Size]
	if size > MaxSize {
		return nil, 0, fmt.Errorf("%w: %s: size %d is too large", ErrDamaged, edgeFile, size)
	}
	e := &edge{size: int64(size), levels: make([][]tlog.Hash, levelsOf(int64(size)))}
	if pruned {
		e.firstTile = int64(binary.BigEndian.Uint64(body[16:]))
		if e.firstTile < 1 || e.firstTile > MaxSize>>tileHeight {
			return nil, 0, fmt.Errorf("%w: %s: invalid first tile", ErrDamaged, edgeFile)
		}
	}
	for l := range e.levels {
		n := width(e.size, l) * tlog.HashSize
		if n > len(rest) {
			return nil, 0, fmt.Errorf("%w: %s: truncated", ErrDamaged, edgeFile)
		}
		e.levels[l] = append(make([]tlog.Hash, 0, tileWidth), decodeHashes(rest[:n])...)
		rest = rest[n:]
	}
	if pruned && len(rest) > 0 && len(rest) == width(e.size, 0) && (tile{dropped: rest}).wellFormed() {
		e.dropped = bytes.Clone(rest)
		rest = nil
	}
	if len(rest) > 0 {
		return nil, 0, fmt.Errorf("%w: %s: trailing data", ErrDamaged, edgeFile)
	}
	return e, at, nil
}

func encodePositions(positions []events.Position) (b []byte) {
	for _, p := range positions {
		b = binary.BigEndian.AppendUint64(b, uint64(p))
	}
	return b
}

// decodePositions decodes the given number of entries from the start of the positions file. The tiles before
// firstTile may end within the same gap, and then have the same entry.
func decodePositions(b []byte, tiles, firstTile int64) ([]events.Position, error) {
	if tiles > int64(len(b)/8) {
		return nil, fmt.Errorf("%w: %s: %d entries, want %d", ErrDamaged, positionsFile, len(b)/8, tiles)
	}
	ps := make([]events.Position, tiles)
	for i := range ps {
		ps[i] = events.Position(binary.BigEndian.Uint64(b[8*i:]))
		if i > 0 && (ps[i] < ps[i-1] || ps[i] == ps[i-1] && int64(i) >= firstTile) {
			return nil, fmt.Errorf("%w: %s: entry %d is out of order", ErrDamaged, positionsFile, i)
		}
	}
	return ps, nil
}

// tileName returns the path of a full tile, both on disk and over HTTP.
func tileName(level int, n int64) string {
	name := fmt.Sprintf("%03d", n%1000)
	for n /= 1000; n > 0; n /= 1000 {
		name = fmt.Sprintf("x%03d/%s", n%1000, name)
	}
	return fmt.Sprintf("tile/%d/%s", level, name)
}

// storedTree is a tree in storage, as described by its edge file.
type storedTree struct {
	dir       storage
	edge      *edge
	at        events.Position
	positions []events.Position // position of the last record of each full level 0 tile
}

// readStored reads the edge and positions files. If there is no edge file, the tree is empty.
func readStored(dir storage) (*storedTree, error) {
	s := &storedTree{dir: dir, edge: new(edge)}
	b, err := dir.read(edgeFile)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	e, at, err := decodeEdge(b)
	if err != nil {
		return s, err
	}
	tiles := e.size >> tileHeight
	if tiles > 0 {
		b, err := dir.read(positionsFile)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return s, err
		}
		if s.positions, err = decodePositions(b, tiles, e.firstTile); err != nil {
			return s, err
		}
	}
	if n := len(s.positions); n > 0 && s.positions[n-1] > at {
		return s, fmt.Errorf("%w: %s goes beyond the position in the edge file", ErrDamaged, positionsFile)
	}
	s.edge, s.at = e, at
	return s, nil
}

// tile returns the first want hashes of a tile without verifying them. It returns fs.ErrNotExist
// for a missing tile and ErrDamaged for one of the wrong size.
func (s *storedTree) tile(level int, n int64, want int) (tile, error) {
	if level < len(s.edge.levels) && n == s.edge.size>>(tileHeight*(level+1)) {
		if t := s.edge.partial(level); want <= len(t.hashes) {
			return t.prefix(want), nil
		}
	}
	name := tileName(level, n)
	b, err := s.dir.read(name)
	if err != nil {
		return tile{}, err
	}
	if len(b) != tileBytes {
		return tile{}, fmt.Errorf("%w: %s has %d bytes", ErrDamaged, name, len(b))
	}
	return tile{hashes: decodeHashes(b)[:want]}, nil
}

// fullTile is like tile for all hashes.
func (s *storedTree) fullTile(level int, n int64) (tile, error) { return s.tile(level, n, tileWidth) }

// edgeAt returns the edge that the tree had at an earlier size, without verifying the tiles.
func (s *storedTree) edgeAt(size int64) (*edge, error) { return s.edge.atSize(size, s.tile) }

// positionBefore returns the log position from which to read in order to reach the leaf with index
// first. That is the position of the last record of the preceding tile, or 0 for a leaf in the
// first tile, so at most 255 records must be skipped. The positions slice holds the position of the
// last record of each full level 0 tile, or piece.resume if that record was dropped before the tree read it.
func positionBefore(positions []events.Position, first int64) events.Position {
	if tile := first >> tileHeight; tile > 0 {
		return positions[tile-1]
	}
	return 0
}
