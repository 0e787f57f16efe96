package plan

import (
	"encoding/binary"
	"math"
	"slices"
)

// forest is a tree ensemble in the form that c/trees.c reads. Several branches may lead to the same
// node, as they do in LightGBM's tests for categories.
type forest struct {
	features, targets int
	roots             []treeNode
	branches          []treeBranch

	votes     []byte              // the encoded leaves
	leaves    map[string]treeNode // by their encoding; the pure leaves of a classifier are mostly equal
	mostVotes int                 // in one leaf
}

// treeNode is the index of a branch times two, or that of a leaf's first vote times two plus one.
type treeNode uint32

func branchNode(i int) treeNode { return treeNode(2 * i) }
func (n treeNode) isLeaf() bool { return n&1 != 0 }

// outcomes is a set of results of comparing a feature with a threshold.
type outcomes uint32

const (
	isMissing outcomes = 1 << iota
	isLess
	isGreater
	isEqual
)

type treeBranch struct {
	feature   uint32
	trueIf    outcomes
	next      [2]treeNode // if the test is false and true
	threshold float64
}

// vote is the contribution of a leaf to one score.
type vote struct {
	target int64
	weight float64
}

const voteBytes = 12

func newForest(features, targets int) *forest {
	if targets < 1 || targets > maxSize/16 {
		fail("the model cannot have %d targets", targets)
	}
	return &forest{features: features, targets: targets, leaves: map[string]treeNode{}}
}

func (f *forest) checkedFeature(feature int64) uint32 {
	if feature < 0 || feature >= int64(f.features) {
		fail("a tree tests feature %d, but the input has %d features, numbered from 0", feature, f.features)
	}
	return uint32(feature)
}

// addLeaf returns a leaf with the given votes.
func (f *forest) addLeaf(votes ...vote) treeNode {
	for _, v := range votes {
		if v.target < 0 || v.target >= int64(f.targets) {
			fail("a leaf has a weight for class or target %d, but the model has %d, numbered from 0", v.target, f.targets)
		}
	}
	if len(votes) == 0 {
		votes = []vote{{target: int64(f.targets)}}
	}
	start := len(f.votes)
	for i, v := range votes {
		f.votes = binary.LittleEndian.AppendUint32(f.votes, uint32(2*v.target+boolToInt(i == len(votes)-1)))
		f.votes = binary.LittleEndian.AppendUint64(f.votes, math.Float64bits(v.weight))
	}
	if leaf, ok := f.leaves[string(f.votes[start:])]; ok {
		f.votes = f.votes[:start]
		return leaf
	}
	leaf := treeNode(2*start/voteBytes + 1)
	f.leaves[string(f.votes[start:])], f.mostVotes = leaf, max(f.mostVotes, len(votes))
	return leaf
}

// longestPaths returns the largest number of branches that one row can visit in all trees. It fails
// if the branches form a cycle.
func (f *forest) longestPaths() (total int) {
	parents := make([]int32, len(f.branches))
	for _, b := range f.branches {
		for _, n := range b.next {
			if !n.isLeaf() {
				parents[n/2]++
			}
		}
	}
	order := make([]treeNode, 0, len(f.branches)) // Every branch comes after its parents.
	for i, n := range parents {
		if n == 0 {
			order = append(order, branchNode(i))
		}
	}
	for i := 0; i < len(order); i++ {
		for _, n := range f.branches[order[i]/2].next {
			if n.isLeaf() {
				continue
			}
			if parents[n/2]--; parents[n/2] == 0 {
				order = append(order, n)
			}
		}
	}
	if len(order) < len(f.branches) {
		fail("the nodes of a tree form a cycle")
	}
	heights := make([]int32, len(f.branches))
	height := func(n treeNode) int32 {
		if n.isLeaf() {
			return 0
		}
		return heights[n/2]
	}
	for _, n := range slices.Backward(order) {
		next := f.branches[n/2].next
		heights[n/2] = 1 + max(height(next[0]), height(next[1]))
	}
	for _, root := range f.roots {
		total += int(height(root))
	}
	return total
}

// tables returns the roots, branches and votes as constants whose elements are arbitrary words.
func (f *forest) tables() []*value {
	word := math.Float32frombits
	roots, branches := make([]float32, len(f.roots)), make([]float32, 0, 5*len(f.branches))
	for i, root := range f.roots {
		roots[i] = word(uint32(root))
	}
	for _, b := range f.branches {
		t := math.Float64bits(b.threshold)
		branches = append(branches, word(b.feature<<4|uint32(b.trueIf)), word(uint32(b.next[0])), word(uint32(b.next[1])), word(uint32(t)), word(uint32(t>>32)))
	}
	votes := decodeAll(f.votes, len(f.votes)/4, 4, func(b []byte) float32 { return word(binary.LittleEndian.Uint32(b)) })
	return []*value{floatConstant(roots, len(roots)), floatConstant(branches, len(branches)), floatConstant(votes, len(votes))}
}
