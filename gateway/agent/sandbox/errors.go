package sandbox

import "errors"

// These errors reject the caller's request. They do not end the child process, except for an
// ErrCompile that also matches ErrTimeout.
var (
	ErrConfig    = errors.New("sandbox: bad configuration")
	ErrTask      = errors.New("sandbox: bad task")
	ErrTooLarge  = errors.New("sandbox: too large")
	ErrDigest    = errors.New("sandbox: digest mismatch")
	ErrNotLoaded = errors.New("sandbox: module not loaded")
	ErrUnmetered = errors.New("sandbox: module and task disagree on metering")
	ErrABI       = errors.New("sandbox: module lacks the job interface")
	ErrCompile   = errors.New("sandbox: module does not compile")
	ErrClosed    = errors.New("sandbox: closed")
)

// These errors are failures of this worker. Another worker might run the same task successfully, so
// they must never become part of a verdict.
var (
	ErrStart         = errors.New("sandbox: child did not start")
	ErrTimeout       = errors.New("sandbox: time limit exceeded")
	ErrMemory        = errors.New("sandbox: out of memory")
	ErrStackOverflow = errors.New("sandbox: call stack exhausted")
	ErrKilled        = errors.New("sandbox: child was killed")
	ErrCrashed       = errors.New("sandbox: child crashed")
	ErrProtocol      = errors.New("sandbox: child broke the protocol")
)

// ErrUnconfined means that Config.RequireConfinement is set and a mechanism is missing. It comes
// with ErrStart.
var ErrUnconfined = errors.New("confinement is incomplete")

// ErrDiverged means that the compiler and the interpreter gave different results in
// [Sandbox.Trial].
var ErrDiverged = errors.New("sandbox: engines disagree")

// errorCodes maps the code in an error frame to its error. It is used for both encoding and
// decoding.
var errorCodes = map[byte]error{
	1: ErrCompile,
	2: ErrNotLoaded,
	3: ErrUnmetered,
	4: ErrABI,
	5: ErrMemory,
	6: ErrStackOverflow,
	7: ErrCrashed,
	8: ErrProtocol,
}

// isRefusal reports whether the child can serve another request after it has answered with err.
func isRefusal(err error) bool {
	for _, refusal := range []error{ErrCompile, ErrNotLoaded, ErrUnmetered, ErrABI} {
		if errors.Is(err, refusal) {
			return !errors.Is(err, ErrTimeout)
		}
	}
	return false
}

func errorCode(err error) byte {
	for code, known := range errorCodes {
		if errors.Is(err, known) {
			return code
		}
	}
	return 7
}
