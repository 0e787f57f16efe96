package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// These lists are numbered as in TreeEnsemble.
var (
	aggregateFunctions = []string{"AVERAGE", "SUM", "MIN", "MAX"}
	branchModes        = []string{"BRANCH_LEQ", "BRANCH_LT", "BRANCH_GTE", "BRANCH_GT", "BRANCH_EQ", "BRANCH_NEQ"}
	branchOutcomes     = []outcomes{isLess | isEqual, isLess, isGreater | isEqual, isGreater, isEqual, isLess | isGreater | isMissing}
)

const (
	sumOfTrees   = 1
	memberBranch = 6 // the mode of a branch that tests for membership of a set
)

// treeOutput specifies how the votes of a forest become the outputs of a node.
type treeOutput struct {
	kind                             onnx.Type // of the scores
	base                             []float64
	labels                           *value // nil for a regressor
	aggregate, transform, completion int
}

func (c *call) evaluateForest(f *forest, x *value, o treeOutput) []*value {
	if len(f.roots) == 0 {
		fail("the model has no trees")
	}
	// Visiting a branch or adding a vote takes less than half the work of a general element.
	work := f.features + (f.longestPaths()+len(f.roots)*(1+f.mostVotes))/2
	in := slices.Concat([]*value{x}, f.tables(), []*value{doubleConstant(o.base, len(o.base)), o.labels})
	out := c.predict(opTreeEnsemble, matrixResult(o.kind, x.dims[0], f.targets), o.labels, in, f.targets, o.aggregate, o.transform, o.completion)
	c.addGeneralWork(x.dims[0] * work)
	c.reserveScratch(8*f.features + 9*(f.targets+2))
	return out
}

func (c *call) treeClassifier() []*value {
	x := c.featureMatrix(0, precision(c.arg(0)))
	o := treeOutput{kind: onnx.Float32, aggregate: sumOfTrees, labels: c.classLabels("classlabels_int64s"), base: c.realList("base_values", "base_values_as_tensor")}
	f := newForest(x.dims[1], o.labels.dims[0])
	votes := c.readVotes("class")
	c.readTrees(f, "class", votes)
	if f.targets != 2 || len(o.base) != 1 {
		requireLength("base_values", len(o.base), f.targets, 0)
	}
	if f.targets == 2 {
		// Weights for a single class are probabilities if none is negative, and otherwise margins.
		o.completion = complement
		if slices.ContainsFunc(votes, func(v vote) bool { return v.weight < 0 || v.target != votes[0].target }) {
			o.completion = negation
		}
	}
	o.transform = c.postTransform(o.completion)
	return c.evaluateForest(f, x, o)
}

func (c *call) treeRegressor() *value {
	x := c.featureMatrix(0, precision(c.arg(0)))
	f := newForest(x.dims[1], c.int("n_targets", 0))
	c.readTrees(f, "target", c.readVotes("target"))
	base := c.realList("base_values", "base_values_as_tensor")
	requireLength("base_values", len(base), f.targets, 0)
	aggregate := sumOfTrees
	if c.node.Attributes["aggregate_function"] != nil {
		aggregate = c.choice("aggregate_function", aggregateFunctions...)
	}
	return c.evaluateForest(f, x, treeOutput{kind: onnx.Float32, base: base, aggregate: aggregate, transform: c.postTransform(allScores)})[0]
}

// readVotes reads the weights of all leaves from the attributes with the given prefix.
func (c *call) readVotes(prefix string) []vote {
	weights := c.realList(prefix+"_weights", prefix+"_weights_as_tensor")
	votes := make([]vote, len(weights))
	for i, target := range c.intList(prefix+"_ids", len(weights)) {
		votes[i] = vote{target, weights[i]}
	}
	return votes
}

// nodeID identifies a node in TreeEnsembleClassifier and TreeEnsembleRegressor.
type nodeID struct{ tree, node int64 }

// nodeIndex maps a node to its position in the attributes.
type nodeIndex map[nodeID]int32

func (x nodeIndex) find(tree, node int64) int32 {
	i, ok := x[nodeID{tree, node}]
	if !ok {
		fail("tree %d refers to node %d, which it does not have", tree, node)
	}
	return i
}

// readTrees reads the nodes of a TreeEnsembleClassifier or TreeEnsembleRegressor into f. The root of
// a tree is the first of its nodes.
func (c *call) readTrees(f *forest, prefix string, votes []vote) {
	var modes []string
	if a := c.attribute("nodes_modes", onnx.Texts); a != nil {
		modes = a.Texts
	}
	n := len(modes)
	trees, ids := c.intList("nodes_treeids", n), c.intList("nodes_nodeids", n)
	index, roots := make(nodeIndex, n), map[int64]int32{}
	for i := range n {
		if index[nodeID{trees[i], ids[i]}] = int32(i); len(index) <= i {
			fail("tree %d has two nodes with the number %d", trees[i], ids[i])
		}
	}
	nodes, votesOf := make([]treeNode, n), c.groupVotes(prefix, votes, index)
	for i, mode := range modes {
		if mode == "LEAF" {
			nodes[i] = f.addLeaf(votesOf(i)...)
		} else {
			nodes[i], f.branches = branchNode(len(f.branches)), append(f.branches, treeBranch{})
		}
		if _, ok := roots[trees[i]]; !ok {
			roots[trees[i]], f.roots = int32(i), append(f.roots, nodes[i])
		}
	}
	tests := c.readTests(n, "nodes_values", "nodes_values_as_tensor")
	for i, mode := range modes {
		if mode == "LEAF" {
			continue
		}
		if !slices.Contains(branchModes, mode) {
			fail("the node mode %q is not supported", mode)
		}
		f.branches[nodes[i]/2] = tests.branch(f, i, branchOutcomes[slices.Index(branchModes, mode)], func(_ int, id int64) treeNode {
			child := index.find(trees[i], id)
			if child == roots[trees[i]] {
				fail("the first node of tree %d must be its root, but is a child of node %d", trees[i], ids[i])
			}
			return nodes[child]
		})
	}
}

// groupVotes returns a function that lists the votes of the node at a position.
func (c *call) groupVotes(prefix string, votes []vote, index nodeIndex) func(node int) []vote {
	trees, ids := c.intList(prefix+"_treeids", len(votes)), c.intList(prefix+"_nodeids", len(votes))
	owners, bounds := make([]int32, len(votes)), make([]int32, len(index)+1)
	for i := range votes {
		owners[i] = index.find(trees[i], ids[i])
		bounds[owners[i]]++
	}
	for i := range len(index) {
		bounds[i+1] += bounds[i]
	}
	sorted := make([]vote, len(votes))
	for i, owner := range slices.Backward(owners) { // This moves each bound from the end of its group to the start.
		bounds[owner]--
		sorted[bounds[owner]] = votes[i]
	}
	return func(node int) []vote { return sorted[bounds[node]:bounds[node+1]] }
}

// treeTests holds the attributes that describe the branches in all versions of the operators.
type treeTests struct {
	features, missingIsTrue []int64
	children                [2][]int64 // if the test is false and true
	thresholds              []float64
}

func (c *call) readTests(n int, thresholdAttributes ...string) treeTests {
	thresholds := c.realList(thresholdAttributes...)
	requireLength(thresholdAttributes[0], len(thresholds), n)
	return treeTests{
		features: c.intList("nodes_featureids", n), missingIsTrue: c.intList("nodes_missing_value_tracks_true", n, 0),
		children: [2][]int64{c.intList("nodes_falsenodeids", n), c.intList("nodes_truenodeids", n)}, thresholds: thresholds,
	}
}

// branch returns node i, and uses the function child to resolve the numbers of its children.
func (t *treeTests) branch(f *forest, i int, trueIf outcomes, child func(side int, id int64) treeNode) treeBranch {
	b := treeBranch{feature: f.checkedFeature(t.features[i]), trueIf: trueIf, threshold: t.thresholds[i]}
	for side, ids := range t.children {
		b.next[side] = child(side, ids[i])
	}
	if math.IsNaN(b.threshold) && trueIf&isMissing == 0 { // The step would take every value for a missing one.
		b.trueIf, b.threshold = 0, 0
	}
	if len(t.missingIsTrue) > 0 && t.missingIsTrue[i] != 0 {
		b.trueIf |= isMissing
	}
	return b
}

// treeEnsemble lowers TreeEnsemble, which replaces the other two operators in version 5.
func (c *call) treeEnsemble() *value {
	x := c.featureMatrix(0, precision(c.arg(0)))
	f := newForest(x.dims[1], c.int("n_targets", 0))
	c.readNumberedTrees(f)
	o := treeOutput{kind: x.kind, aggregate: c.int("aggregate_function", sumOfTrees), transform: c.int("post_transform", 0)}
	if o.aggregate < 0 || o.aggregate >= len(aggregateFunctions) || o.transform < 0 || o.transform >= len(postTransforms) {
		fail("aggregate_function %d with post_transform %d is not supported", o.aggregate, o.transform)
	}
	return c.evaluateForest(f, x, o)[0]
}

// readNumberedTrees reads the nodes of a TreeEnsemble, which are identified by their positions.
func (c *call) readNumberedTrees(f *forest) {
	modes, weights, members := c.requiredList("nodes_modes").allInts(), c.realList("leaf_weights"), c.realList("membership_values")
	n, leaves := len(modes), make([]treeNode, len(weights))
	for i, target := range c.intList("leaf_targetids", len(weights)) {
		leaves[i] = f.addLeaf(vote{target, weights[i]})
	}
	node := func(id int64, isLeaf bool) treeNode {
		switch {
		case isLeaf && id >= 0 && id < int64(len(leaves)):
			return leaves[id]
		case isLeaf || id < 0 || id >= int64(n):
			fail("a tree refers to node or leaf %d, but there are %d nodes and %d leaves", id, n, len(leaves))
		}
		return branchNode(int(id))
	}
	for _, id := range c.intList("tree_roots") {
		f.roots = append(f.roots, node(id, false))
	}
	tests, isLeaf := c.readTests(n, "nodes_splits"), [2][]int64{c.intList("nodes_falseleafs", n), c.intList("nodes_trueleafs", n)}
	f.branches = make([]treeBranch, n)
	for i, mode := range modes {
		child := func(side int, id int64) treeNode { return node(id, isLeaf[side][i] != 0) }
		switch {
		case mode < 0 || mode > memberBranch:
			fail("the node mode %d is not supported", mode)
		case mode < memberBranch:
			f.branches[i] = tests.branch(f, i, branchOutcomes[mode], child)
		default:
			f.branches[i] = tests.branch(f, i, 0, child)
			members = f.addMembers(i, members)
		}
	}
	if len(members) > 0 {
		fail("attribute membership_values has more sets than there are nodes that test for membership")
	}
}

// addMembers makes a branch true for the first set in the list, and returns the other sets. Each
// set ends with NaN. The branch becomes a chain of tests for equality.
func (f *forest) addMembers(branch int, sets []float64) []float64 {
	end := slices.IndexFunc(sets, math.IsNaN)
	if end < 0 {
		fail("attribute membership_values has no set for node %d; each set must end with NaN", branch)
	}
	b := f.branches[branch]
	b.trueIf, b.threshold = b.trueIf&isMissing, 0
	for _, member := range sets[:end] {
		f.branches = append(f.branches, treeBranch{feature: b.feature, trueIf: isEqual, next: b.next, threshold: member})
		b.next[0] = branchNode(len(f.branches) - 1)
	}
	f.branches[branch] = b
	return sets[end+1:]
}
