package link

import (
	"encoding/binary"
	"math/bits"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// The image is the data that the WASI host starts with: a header, the nodes of the file system, the extras, and
// the bytes that the nodes refer to. Its layout and the constants below are those of host/host.h.
const (
	imageHeaderBytes = 72
	nodeBytes        = 52
	extrasBytes      = 660

	typeDevice, typeDirectory, typeFile = 2, 3, 4

	nodeMutable, nodeShared, nodeStream, nodeGiven = 1, 2, 4, 8

	rootNode, stdinNode, stdoutNode, stderrNode, outNode, devNode, tmpNode = 1, 2, 3, 4, 6, 7, 8

	fixedNodes = 11 // the number of nodes that every image has
)

// node is a file or a directory that exists when the program starts.
type node struct {
	name        string
	parent      uint32
	kind, flags byte
	data        []byte
	at, size    uint32 // the position of a shared file in the shared data
	original    uint32 // for a copy in the working directory, the node below /data
	children    []uint32
	slot        uint32
	branch      [2]uint32
}

// fileTree is the file system that a program starts with.
type fileTree struct {
	nodes  []node
	names  uint32 // root of the search tree
	shared uint64 // total size of the shared files
}

// newFileTree returns the file system for s, whose file names must be valid paths.
func newFileTree(s Settings) *fileTree {
	t := &fileTree{nodes: []node{
		{},
		rootNode: {parent: rootNode, kind: typeDirectory},
		{name: "stdin", parent: devNode, kind: typeFile},
		{name: "stdout", parent: devNode, kind: typeFile, flags: nodeStream},
		{name: "stderr", parent: devNode, kind: typeFile, flags: nodeStream},
		{name: "null", parent: devNode, kind: typeDevice},
		outNode: {name: "out", kind: typeDirectory, flags: nodeMutable},
		devNode: {name: "dev", parent: rootNode, kind: typeDirectory},
		tmpNode: {name: "tmp", parent: rootNode, kind: typeDirectory, flags: nodeMutable},
		{name: "random", parent: devNode, kind: typeDevice},
		{name: "urandom", parent: devNode, kind: typeDevice},
	}}
	if s.OutputFiles {
		t.nodes[outNode].parent = rootNode
	}
	for i := uint32(rootNode + 1); i < fixedNodes; i++ {
		if t.nodes[i].parent != 0 {
			t.attach(i)
		}
	}
	for _, f := range s.Files {
		t.addFile(f)
		if len(t.nodes) > fixedNodes+1+MaxDataEntries { // /data itself is not counted
			wasmbin.Fail(wasm.ErrTooLarge, "the files and directories below /data exceed the limit of %d", MaxDataEntries)
		}
	}
	return t
}

// IsReserved reports whether a name in the root directory belongs to the WASI host. If that is the [WorkingDirectory], a
// [File] whose path begins with such an element has no copy there.
func IsReserved(name string) bool {
	return name == "data" || name == "dev" || name == "out" || name == "tmp"
}

// makeWorkingDirectory returns a writable directory with a copy of the entries of /data.
func (t *fileTree) makeWorkingDirectory(path string) uint32 {
	work := uint32(rootNode)
	if path != "/" {
		work = t.add(node{name: path[1:], parent: rootNode, kind: typeDirectory})
	}
	t.nodes[work].flags = nodeMutable
	for _, i := range t.nodes[*t.find(rootNode, "data")].children {
		if work != rootNode || !IsReserved(t.nodes[i].name) {
			t.addCopy(i, work)
		}
	}
	return work
}

// addCopy copies a node and its descendants. The host copies a file's content when the program changes it.
func (t *fileTree) addCopy(original, parent uint32) {
	n := t.nodes[original]
	flags := n.flags | nodeMutable | nodeGiven
	added := t.add(node{name: n.name, parent: parent, kind: n.kind, flags: flags, original: original})
	for _, child := range n.children {
		t.addCopy(child, added)
	}
}

// find returns the link that refers to a directory's child, or that would if the child existed. It
// must match find in host/tree.c.
func (t *fileTree) find(directory uint32, name string) *uint32 {
	const multiplier = 0x9e3779b1
	hash := directory * multiplier
	for i := range len(name) {
		hash = (bits.RotateLeft32(hash, 5) ^ uint32(name[i])) * multiplier
	}
	link := &t.names
	for ; *link != 0 && (t.nodes[*link].parent != directory || t.nodes[*link].name != name); hash = bits.RotateLeft32(hash, 1) {
		link = &t.nodes[*link].branch[hash>>31]
	}
	return link
}

// attach enters a node into its parent and into the search tree.
func (t *fileTree) attach(i uint32) {
	n := &t.nodes[i]
	parent := &t.nodes[n.parent]
	n.slot, parent.children = uint32(len(parent.children)), append(parent.children, i)
	*t.find(n.parent, n.name) = i
}

func (t *fileTree) add(n node) uint32 {
	i := uint32(len(t.nodes))
	t.nodes = append(t.nodes, n)
	t.attach(i)
	return i
}

func (t *fileTree) addFile(f File) {
	names := strings.Split("data/"+f.Name, "/")
	parent := uint32(rootNode)
	for i, name := range names {
		found, last := *t.find(parent, name), i == len(names)-1
		switch {
		case found == 0 && last:
			n := node{name: name, parent: parent, kind: typeFile, data: f.Data}
			if f.Shared > 0 {
				n.flags, n.at, n.size = nodeShared, uint32(t.shared), f.Shared
				t.shared += uint64(f.Shared)
			}
			t.add(n)
		case found == 0:
			parent = t.add(node{name: name, parent: parent, kind: typeDirectory})
		case last != (t.nodes[found].kind == typeFile):
			wasmbin.Fail(wasm.ErrMalformed, "%q is both a file and a directory", strings.Join(names[1:i+1], "/"))
		case last:
			wasmbin.Fail(wasm.ErrMalformed, "duplicate file name %q", f.Name)
		default:
			parent = found
		}
	}
}

// image is an encoded image whose addresses are relative to its start.
type image struct {
	bytes    []byte
	pointers []int  // offsets of the words that hold an address
	shared   uint64 // size of the shared data
}

func newImage(s Settings, e environment) *image {
	t := newFileTree(s)
	work := uint32(rootNode)
	if e.directory != "" {
		work = t.makeWorkingDirectory(e.directory)
	}
	extras := nodeOffset(uint32(len(t.nodes)))
	m := &image{bytes: make([]byte, extras+extrasBytes), shared: t.shared}
	binary.LittleEndian.PutUint64(m.bytes[extras:], e.elapsed)
	data := *t.find(rootNode, "data")
	if nested := *t.find(data, "data"); t.nodes[nested].kind == typeDirectory && e.directory == "/" {
		m.put(extras+8, data, nested)
	}
	m.put(extras+16, work)
	for i, list := range [][]string{append([]string{"program"}, s.Args...), s.Env} {
		var all []byte
		for _, v := range list {
			all = append(append(all, v...), 0)
		}
		m.put(12*i, uint32(len(list)), uint32(len(all)))
		m.point(12*i+8, all)
	}
	m.put(24, uint32(s.flags()&^flagResumable)|e.flags, uint32(t.shared), uint32(len(t.nodes)), t.names)
	for _, status := range append([]uint8{0}, s.OKStatuses...) {
		m.bytes[40+status/8] |= 1 << (status % 8)
	}
	for i, n := range t.nodes {
		m.putNode(nodeOffset(uint32(i)), n)
	}
	return m
}

func nodeOffset(i uint32) int { return imageHeaderBytes + nodeBytes*int(i) }

func (m *image) putNode(at int, n node) {
	content := n.data
	for _, child := range n.children {
		content = binary.LittleEndian.AppendUint32(content, child)
	}
	switch {
	case n.original != 0 && n.kind == typeFile:
		copy(m.bytes[at:at+8], m.bytes[nodeOffset(n.original):]) // the content's position and size
		if n.flags&nodeShared == 0 {
			m.pointers = append(m.pointers, at)
		}
	case n.flags&nodeShared != 0:
		m.put(at, n.at, n.size)
	default:
		m.point(at, content)
		m.put(at+4, uint32(len(content)))
	}
	m.point(at+12, []byte(n.name))
	m.put(at+16, uint32(len(n.name)), 0, n.parent, n.slot, n.branch[0], n.branch[1], uint32(len(n.children)))
	m.bytes[at+50], m.bytes[at+51] = n.kind, n.flags
}

func (m *image) put(at int, words ...uint32) {
	for i, w := range words {
		binary.LittleEndian.PutUint32(m.bytes[at+4*i:], w)
	}
}

// add appends data to the image and returns its offset.
func (m *image) add(data []byte) uint32 {
	m.bytes = append(m.bytes, data...)
	return uint32(len(m.bytes) - len(data))
}

// align pads the image to a multiple of 16 bytes.
func (m *image) align() { m.add(make([]byte, -len(m.bytes)&15)) }

// point appends data to the image, and stores its address in the word at an offset.
func (m *image) point(at int, data []byte) {
	m.put(at, m.add(data))
	m.pointers = append(m.pointers, at)
}

// relocate makes the addresses absolute. It must be called once, when the image is complete.
func (m *image) relocate(base uint32) {
	for _, at := range m.pointers {
		m.put(at, base+binary.LittleEndian.Uint32(m.bytes[at:]))
	}
}
