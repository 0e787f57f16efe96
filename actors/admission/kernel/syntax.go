package kernel

// place is where something stands in the text, from 1.
type position struct{ line, column int }

type kind uint8

const (
	void     kind = iota
	abstract      // a number without a type yet
	i32
	u32
	boolean
)

func (k kind) String() string { return [...]string{"nothing", "number", "i32", "u32", "bool"}[k] }

func (k kind) number() bool { return k == abstract || k == i32 || k == u32 }

// space says where a variable lives.
type space uint8

const (
	local     space = iota // a function's variable
	table                  // an array of constants
	storage                // a buffer
	workgroup              // what the invocations of a workgroup share
	identity               // where an invocation stands
)

type variable struct {
	name      string
	at        position
	kind      kind
	length    uint32 // of an array, or 0
	space     space
	immutable bool // cannot be assigned: let, loop variables, parameters
	atomic    bool
	writable  bool
	lo, hi    int64   // of loop variables and of what identifies an invocation
	step      int64   // of loop variables
	form      *affine // what a fixed variable is made of, if that is linear
	words     []uint32
	number    uint32 // among its kind; of variables in functions also their place in the twin
	offset    uint32 // in the twin's memory
	inFrame   bool   // lives across a barrier: the twin's memory has one for each invocation
}

type function struct {
	name        string
	at          position
	begin, end  position // its first and its last character
	parameters  []*variable
	result      kind
	body        []*statement
	locals      []*variable
	reads       map[*variable][]access
	writes      map[*variable][]access
	atomics     map[*variable]string // the one operation on a buffer
	shared      map[*variable]bool   // workgroup memory that it reads or changes
	firstReturn position             // of the first return
	hasBarrier  bool                 // has barriers
	frameSize   uint32               // bytes of an invocation in the twin, from one barrier to the next
	expanded    int                  // expressions, calls written out
	arrays      uint32               // bytes, with those of the functions that it calls
	calls       int                  // functions inside each other
	entry       bool
	size        [3]uint32 // of a workgroup
	groups      [3]uint32
	group       [3]*variable // ids
	inner       [3]*variable
	number      uint32
	cost        uint64 // of a call, or of a workgroup
}

// expression is a literal, a variable, an index, a call, a load (of an atomic), or an operator; unary ones have a "1" in front.
type expression struct {
	op            string
	at            position
	kind          kind
	value         int64 // of a literal
	name          string
	v             *variable
	f             *function // that is called; nil: one of the language
	args          []*expression
	depth         int          // brackets inside each other, as the canonical shader has them
	clamped       bool         // an index that may lie outside
	outerOperator string       // the operator, while no brackets are around it
	form          *affine      // of an index, if that is linear
	constraints   *constraints // where an index or a call stands
}

func newFunction() *function {
	return &function{reads: map[*variable][]access{}, writes: map[*variable][]access{}, atomics: map[*variable]string{}, shared: map[*variable]bool{}, calls: 1}
}

// over makes an expression of others.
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
		fail(e.at, "too many operators inside each other: give a part a name")
	}
	return &e
}

func (e *expression) literal() bool { return e.op == "literal" }

// statement is declare, set, if, for, break, continue, return, barrier, or an atomic operation.
type statement struct {
	op         string
	v          *variable
	target     *expression
	value      *expression
	step       int64
	last       int64 // value of a loop's variable
	trips      uint64
	body       []*statement
	elseBody   []*statement
	hasBarrier bool // a loop with a barrier
}
