package ledger

import (
	"errors"
	"math/big"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// The state has a set of resolved results for each orchestrator, and refuses to pay a result that is in it.
// Nothing ever leaves the set.
//
// The set of one branch is a tree of bitmaps. A bit at level 0 stands for a result, and a bit at a higher
// level for a bitmap below it that is full. A full bitmap is deleted, and so is never stored below the top
// level. The state therefore holds only the bitmaps that have both resolved and open results.

const (
	// BucketResults is the number of results in a ResultBucket, and of bits in a bitmap.
	BucketResults = 2048
	// MaxPartBuckets limits the buckets in a part of a range, each of which may add an entry to the state.
	// A part can add about as much with its payees.
	MaxPartBuckets = 1024

	topLevel   = 3
	maxBuckets = BucketResults * BucketResults * BucketResults // in a branch; the top level has one bitmap

	maxCachedBitmaps = 1024 // in a Resolved
)

var (
	fullBitmap = bitRun(0, BucketResults) // must not be modified

	errResolution = errors.New("results must have the end of their branch, and ascending buckets with valid runs")
	errBuckets    = errors.New("the results have too many buckets")
)

// bitRun returns a bitmap with the given number of bits from the first on.
func bitRun(first, length uint) *big.Int {
	one := big.NewInt(1)
	run := new(big.Int).Lsh(one, length)
	return run.Lsh(run.Sub(run, one), first)
}

// AppendRun appends a run of results to a list of a ResultBucket. The gap is the number of results between
// the previous run, or the start of the bucket, and this one.
func AppendRun(list []uint32, gap, length uint32) []uint32 {
	if length == 1 {
		return append(list, 2*gap)
	}
	return append(list, 2*gap+1, length)
}

// bitmapOf decodes a list of a ResultBucket. It returns nil if the list is malformed.
func bitmapOf(list []uint32) *big.Int {
	bits := new(big.Int)
	var next uint64
	for i := 0; i < len(list); i++ {
		first, length := next+uint64(list[i]/2), uint64(1)
		if list[i]%2 == 1 {
			i++
			if i == len(list) {
				return nil
			}
			length = uint64(list[i])
		}
		next = first + length
		switch {
		case length == 0 || next > BucketResults:
			return nil
		case length == 1:
			bits.SetBit(bits, int(first), 1)
		default:
			bits.Or(bits, bitRun(uint(first), uint(length)))
		}
	}
	return bits
}

// CountBuckets returns the number of buckets that counts towards MaxPartBuckets.
func CountBuckets(all []*ledgerv1.Resolution) (n int) {
	for _, r := range all {
		n += max(len(r.GetBuckets()), 1)
	}
	return n
}

func checkResolutionsShape(all []*ledgerv1.Resolution, bucketLimit int) error {
	if CountBuckets(all) > bucketLimit {
		return errBuckets
	}
	for _, r := range all {
		if r.GetEnd().GetResults() == 0 {
			return errResolution
		}
		var least uint64
		for _, b := range r.Buckets {
			empty := len(b.GetPaid())+len(b.GetVoid()) == 0
			if empty || b.Index < least || b.Index >= maxBuckets || bitmapOf(b.Paid) == nil || bitmapOf(b.Void) == nil {
				return errResolution
			}
			least = b.Index + 1
		}
	}
	return nil
}

// bitmapPlace is the place of a bitmap in an orchestrator's set.
type bitmapPlace struct {
	branch uint64
	level  uint8
	index  uint64
}

func (p bitmapPlace) key(orchestrator []byte) Hash {
	return seal.ResultsKey(orchestrator, p.branch, p.level, p.index)
}

// parent returns the place of the bitmap that says whether p is full, and the bit for p.
func (p bitmapPlace) parent() (bitmapPlace, int) {
	return bitmapPlace{branch: p.branch, level: p.level + 1, index: p.index / BucketResults}, int(p.index % BucketResults)
}

// readBitmap returns the bitmap at a place, which the caller must not modify.
func readBitmap(get func(Hash) []byte, orchestrator []byte, p bitmapPlace) *big.Int {
	if v := get(p.key(orchestrator)); v != nil {
		return new(big.Int).SetBytes(decode(v, new(ledgerv1.ResultBitmap)).Bits)
	}
	if parent, bit := p.parent(); p.level < topLevel && readBitmap(get, orchestrator, parent).Bit(bit) == 1 {
		return fullBitmap
	}
	return new(big.Int)
}

// resolve adds results to the sender's set, or refuses them if one that is to be paid is already in it.
func (d *draft) resolve(sender []byte, all []*ledgerv1.Resolution) *refusal {
	for _, r := range all {
		trieKey := seal.BranchKey(sender, r.Branch)
		if r.End.Results > decode(d.get(trieKey), new(ledgerv1.BranchEnd)).Results {
			d.set(trieKey, encode(r.End))
		}
		for _, b := range r.Buckets {
			p := bitmapPlace{branch: r.Branch, index: b.Index}
			before, added := readBitmap(d.get, sender, p), bitmapOf(b.Paid)
			if twice := new(big.Int).And(before, added); twice.Sign() != 0 {
				index := b.Index*BucketResults + uint64(twice.TrailingZeroBits())
				return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED, "result %d of branch %016x", index, r.Branch)
			}
			added.Or(added, bitmapOf(b.Void))
			if after := added.Or(added, before); after.Cmp(before) != 0 {
				d.writeBitmap(sender, p, after)
			}
		}
	}
	return nil
}

func (d *draft) writeBitmap(sender []byte, p bitmapPlace, bits *big.Int) {
	if p.level == topLevel || bits.Cmp(fullBitmap) != 0 {
		d.set(p.key(sender), encode(&ledgerv1.ResultBitmap{Bits: bits.Bytes()}))
		return
	}
	d.set(p.key(sender), nil)
	parent, bit := p.parent()
	d.writeBitmap(sender, parent, new(big.Int).SetBit(readBitmap(d.get, sender, parent), bit, 1))
}

// Resolved is an orchestrator's set of resolved results in one state. It is not safe for concurrent use.
type Resolved struct {
	state        State
	orchestrator []byte
	ends         map[uint64]*ledgerv1.BranchEnd
	bitmaps      map[bitmapPlace]*big.Int
}

// Resolved returns the results that an orchestrator has paid, or has declared to earn nothing.
func (s State) Resolved(orchestrator []byte) *Resolved {
	return &Resolved{state: s, orchestrator: orchestrator, ends: map[uint64]*ledgerv1.BranchEnd{}, bitmaps: map[bitmapPlace]*big.Int{}}
}

// Height returns the height of the set's state.
func (r *Resolved) Height() uint64 { return r.state.height }

// Cursor returns the orchestrator's cursor in the set's state, or nil.
func (r *Resolved) Cursor() *ledgerv1.Cursor { return r.state.Cursor(r.orchestrator) }

// End returns the end of a branch, or nil if the set has none of its results.
func (r *Resolved) End(branch uint64) *ledgerv1.BranchEnd {
	end, cached := r.ends[branch]
	if !cached {
		end = lookup[ledgerv1.BranchEnd](r.state, seal.BranchKey(r.orchestrator, branch))
		r.ends[branch] = end
	}
	return end
}

// Has reports whether the set has the result with the given index in a branch.
func (r *Resolved) Has(branch, index uint64) bool {
	p := bitmapPlace{branch: branch, index: index / BucketResults}
	bits := r.bitmaps[p]
	if bits == nil {
		if len(r.bitmaps) == maxCachedBitmaps {
			clear(r.bitmaps)
		}
		bits = readBitmap(r.state.trie.Get, r.orchestrator, p)
		r.bitmaps[p] = bits
	}
	return bits.Bit(int(index%BucketResults)) == 1
}
