package transparency

import (
	"fmt"

	"golang.org/x/mod/sumdb/tlog"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Gap stands for consecutive leaves whose records were dropped. It has the roots of the largest complete subtrees
// that cover them, with two exceptions. None is higher than a tile, so all tiles above level 0 can be rebuilt. None
// extends across the end of a signed checkpoint, so every such checkpoint can still be compared with the log.
type Gap struct {
	First    int64 // the index of the first leaf
	Leaves   int64
	Subtrees []Subtree
}

// A Subtree is a complete subtree of 2^Height leaves.
type Subtree struct {
	Height int
	Hash   tlog.Hash
	Signed bool // whether a checkpoint ends with its last leaf
}

// signedBit marks a signed subtree in eventv1.HistoryGap.Heights.
const signedBit = 0x80

// End returns the index of the leaf that follows the gap.
func (g *Gap) End() int64 { return g.First + g.Leaves }

// AddRecord extends the gap by the leaf of a record. signed says whether a checkpoint ends with that leaf.
func (g *Gap) AddRecord(r *events.Record, signed bool) {
	g.add(Subtree{Hash: LeafHash(*r), Signed: signed})
}

// AddGap extends the gap by the one that directly follows it.
func (g *Gap) AddGap(next Gap) {
	for _, s := range next.Subtrees {
		g.add(s)
	}
}

func (g *Gap) add(s Subtree) {
	g.Leaves += 1 << s.Height
	for len(g.Subtrees) > 0 && s.Height < tileHeight {
		last := len(g.Subtrees) - 1
		left := g.Subtrees[last]
		siblings := left.Height == s.Height && g.End()%(2<<s.Height) == 0
		if !siblings || left.Signed {
			break
		}
		s = Subtree{Height: s.Height + 1, Hash: tlog.NodeHash(left.Hash, s.Hash), Signed: s.Signed}
		g.Subtrees = g.Subtrees[:last]
	}
	g.Subtrees = append(g.Subtrees, s)
}

// Message returns the gap's part of the data of a gap record.
func (g *Gap) Message() *eventv1.HistoryGap {
	m := &eventv1.HistoryGap{First: uint64(g.First)}
	for _, s := range g.Subtrees {
		height := byte(s.Height)
		if s.Signed {
			height |= signedBit
		}
		m.Heights = append(m.Heights, height)
		m.Hashes = append(m.Hashes, s.Hash[:]...)
	}
	return m
}

// ParseGap decodes the data of a gap record. Its error matches events.ErrCorrupt.
func ParseGap(data []byte) (Gap, *eventv1.HistoryGap, error) {
	m := new(eventv1.HistoryGap)
	if proto.Unmarshal(data, m) != nil || m.First > MaxSize || len(m.Heights) == 0 || len(m.Hashes) != len(m.Heights)*tlog.HashSize {
		return Gap{}, nil, fmt.Errorf("%w: a gap is malformed", events.ErrCorrupt)
	}
	g := Gap{First: int64(m.First), Subtrees: make([]Subtree, len(m.Heights))}
	for i, height := range m.Heights {
		s := Subtree{Height: int(height &^ signedBit), Hash: tlog.Hash(m.Hashes[i*tlog.HashSize:]), Signed: height&signedBit != 0}
		if s.Height > tileHeight || g.End()%(1<<s.Height) != 0 {
			return Gap{}, nil, fmt.Errorf("%w: a gap has no subtree of height %d at leaf %d", events.ErrCorrupt, s.Height, g.End())
		}
		g.Subtrees[i] = s
		g.Leaves += 1 << s.Height
	}
	return g, m, nil
}
