// Package wire implements the worker protocol without any I/O. It encodes and decodes messages
// within size limits, checks the order of messages, and builds the byte strings that are signed. It
// also enforces that a message that announces a payload (a "meta" message) is followed by exactly
// one payload.
//
// No input can make the package panic or retain more than one message, and every error is an *Error
// with a protocol error code. The package holds no session state: keys, tokens and per-session
// limits are handled by the gateway and the agent.
package wire
