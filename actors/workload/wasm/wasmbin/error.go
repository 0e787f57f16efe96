package wasmbin

import (
	"errors"
	"fmt"
)

// These are the reasons for which this package refuses a module.
var (
	ErrMalformed   = errors.New("wasm: malformed module")
	ErrUnsupported = errors.New("wasm: feature is not part of WebAssembly 2.0")
	ErrTooLarge    = errors.New("wasm: too large")
	ErrComplex     = errors.New("wasm: too complex")
	ErrMemory      = errors.New("wasm: exactly one memory of fixed size is required")
	ErrThreads     = errors.New("wasm: threads are not allowed")
	ErrRelaxedSIMD = errors.New("wasm: relaxed SIMD is not deterministic")
)

// Error describes why a module was rejected and where.
type Error struct {
	Kind   error  // one of the Err variables
	Offset int    // byte offset in the module, or -1 if the error concerns the whole module
	Detail string // may be empty
}

func (e *Error) Error() string {
	text := e.Kind.Error()
	if e.Detail != "" {
		text += ": " + e.Detail
	}
	if e.Offset >= 0 {
		text += fmt.Sprintf(" (at byte %d)", e.Offset)
	}
	return text
}

// Unwrap returns e.Kind.
func (e *Error) Unwrap() error { return e.Kind }

// Fail refuses a module as a whole.
func Fail(kind error, format string, args ...any) { FailAt(-1, kind, format, args...) }

// FailAt refuses a module because of the byte at an offset.
func FailAt(offset int, kind error, format string, args ...any) {
	panic(&Error{Kind: kind, Offset: offset, Detail: fmt.Sprintf(format, args...)})
}

// Catch calls do, and returns its result or its refusal.
func Catch[T any](do func() T) (v T, err error) {
	err = Try(func() { v = do() })
	return v, err
}

// errorFields matches the types that have the fields of [Error].
type errorFields interface {
	~struct {
		Kind   error
		Offset int
		Detail string
	}
}

type errorPointer[E any] interface {
	*E
	error
}

// CatchAs is like [Catch] for a package that has promised its own type of error.
func CatchAs[E errorFields, P errorPointer[E], T any](do func() T) (T, error) {
	v, err := Catch(do)
	if refusal, ok := errors.AsType[*Error](err); ok {
		own := E(*refusal)
		return v, P(&own)
	}
	return v, nil
}

// Try is like [Catch] for a function without a result.
func Try(do func()) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *Error:
			err = p
		default:
			panic(p)
		}
	}()
	do()
	return nil
}
