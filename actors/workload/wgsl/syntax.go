package wgsl

// position is a location in the source. Lines and columns start at 1.
type position struct{ line, column int }

// kind is the type of a scalar or of an array's elements.
type kind uint8

const (
	void     kind = iota
	abstract      // an integer constant that has no type yet
	i32
	u32
	boolean
)

func (k kind) String() string { return [...]string{"nothing", "number", "i32", "u32", "bool"}[k] }

func (k kind) number() bool { return k == abstract || k == i32 || k == u32 }

// space is the address space of a variable.
type space uint8

const (
	local     space = iota // a variable of a function
	table                  // an array of constants
	storage                // a storage buffer
	workgroup              // an array shared by the invocations of a workgroup
	identity               // a built-in invocation id
)

// variable is a named scalar or array: a local, a parameter, a constant array, a buffer, an array
// in workgroup memory or a built-in id.
type variable struct {
	name      string
	at        position
	kind      kind
	length    uint32 // number of elements of an array, or 0 for a scalar
	space     space
	immutable bool // true for let, loop variables, parameters and ids
	atomic    bool
	writable  bool
	lo, hi    int64   // bounds of a loop variable or an id
	step      int64   // step of a loop variable
	form      *affine // value of an immutable variable, if it is linear
	words     []uint32
	// index within its address space; for a local, it also determines the index of the WebAssembly
	// local
	number  uint32
	offset  uint32 // address in the WebAssembly module's memory
	inFrame bool   // live across a barrier, so each invocation has a copy in its frame; see layOutFrame
}

// function is a parsed function or entry point, with the information that validation and
// compilation collect about it.
type function struct {
	name        string
	at          position
	begin, end  position // positions of its first and last character
	parameters  []*variable
	result      kind
	body        []*statement
	locals      []*variable
	reads       map[*variable][]access
	writes      map[*variable][]access
	atomics     map[*variable]string // the single atomic operation that it applies to each buffer
	shared      map[*variable]bool   // workgroup arrays that it reads or writes
	firstReturn position             // position of the first return statement
	hasBarrier  bool
	frameSize   uint32 // bytes of variables that each invocation keeps across barriers; see layOutFrame
	expanded    int    // number of expressions after inlining all calls
	arrays      uint32 // bytes of local arrays, including those of its callees
	calls       int    // depth of nested calls, counting itself
	entry       bool
	size        [3]uint32 // workgroup size
	groups      [3]uint32
	group       [3]*variable // workgroup id; inner is the local invocation id
	inner       [3]*variable
	number      uint32
	cost        uint64 // cost of one call or, for an entry point, of one workgroup
}

// expression is a literal, a variable, an index, a call, an atomic load or an operator. The op of a
// unary operator is prefixed with "1", as in "1-".
type expression struct {
	op            string
	at            position
	kind          kind
	value         int64 // value of a literal
	name          string
	v             *variable
	f             *function // the called function, or nil for a built-in
	args          []*expression
	depth         int          // nesting depth of parentheses in the canonical shader
	clamped       bool         // the index may be out of bounds and is clamped at run time
	outerOperator string       // the top-level operator, or "" if the expression is parenthesised
	form          *affine      // affine form of an index, if it is linear
	constraints   *constraints // constraints that hold at an index or a call
}

func newFunction() *function {
	return &function{reads: map[*variable][]access{}, writes: map[*variable][]access{}, atomics: map[*variable]string{}, shared: map[*variable]bool{}, calls: 1}
}

// withArgs returns a copy of e with the given operands, and enforces the limit on nesting depth.
func (e expression) withArgs(args ...*expression) *expression {
	e.args, e.depth = args, 1
	if e.clamped {
		e.depth = 3
	}
	inner := 0
	for _, a := range args {
		inner = max(inner, a.depth)
	}
	if e.depth += inner; e.depth > maxDepth {
		fail(e.at, "operators are nested too deeply: move a subexpression into a let")
	}
	return &e
}

func (e *expression) literal() bool { return e.op == "literal" }

// statement is a parsed statement. Its op is "declare", "set", "if", "for", "break", "continue",
// "return", "barrier" or the name of an atomic operation.
type statement struct {
	op         string
	v          *variable
	target     *expression
	value      *expression
	step       int64
	last       int64 // inclusive upper bound of the loop variable
	trips      uint64
	body       []*statement
	elseBody   []*statement
	hasBarrier bool // the statement is a loop that contains a barrier
}
