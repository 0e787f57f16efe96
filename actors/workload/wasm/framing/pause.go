package framing

// These are the exports of a module that pauses. Modules from before [PauseRewriter] lack them.
const (
	// StartFunction has the type of shardy_run.
	StartFunction = "shardy_start"
	// ContinueFunction has the same result, and no parameters.
	ContinueFunction = "shardy_continue"
)

// Paused is the result of those functions at a pause. It is not a valid range of the memory.
const Paused = 1<<64 - 1

// PauseRewriter is the first wasm.RewriterVersion whose resumable modules pause.
const PauseRewriter = 12
