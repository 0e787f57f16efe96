// Package events defines the interface of the event log: append-only streams with one global order. It also defines the
// envelope around every fact, and the registry of types that converts between bytes and facts. Nothing in this package
// may read a clock, make a decision or interpret a fact.
//
// The facts of one decision are encoded, each with an Envelope; the first envelope also holds the command that caused
// them. They are appended at the expected revision of their stream. Readers decode them by their type with [Decode] and
// [DecodeEnvelope].
//
// # Implementations
//
// Durability depends on the implementation. Package memlog persists nothing, pebblelog syncs every acknowledged append,
// and kurrent is as durable as the server that it connects to. Package esdbserver serves any of them to the official
// EventStoreDB clients. All implementations, including kurrent over esdbserver, pass the contract suite in eventstest.
//
// # Other packages
//
//   - blobs stores content by its hash, and makes it durable before the event that refers to it. manifest encodes the
//     blobs that list chunks.
//   - logread has the loops that derive state from the log, saved stores that state, and fanout shares one tail.
//   - durable replaces files atomically, and diskspace keeps a reserve on the disks.
//   - phrase, safetext, version, ctxtime and cputime are small libraries, and soaktest supports tests.
//     They are here because every layer may import this one.
//
// This is one of the four packages that other programs should use: gateway/client calls the API, gateway/agent embeds a
// worker, and events and events/kurrent read the log. Their messages are below proto.
package events
