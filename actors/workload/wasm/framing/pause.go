package framing

// These are the exports of a module that pauses. Modules from before [PauseRewriter] lack them.
const (
	// StartFunction has the type of shardy_run.
	StartFunction = "shardy_start"
	// ContinueFunction has the same result, and no parameters.
	ContinueFunction = "shardy_continue"
	// PauseGlobal is a second name of the fuel counter. An original module cannot refer to that counter, so this export
	// shows that the two functions are the rewriter's.
	PauseGlobal = "__shardy_pauses"
)

// Paused is the result of those functions at a pause. It is not a valid range of the memory.
const Paused = 1<<64 - 1

// PauseRewriter is the first wasm.RewriterVersion whose resumable modules pause.
const PauseRewriter = 12
