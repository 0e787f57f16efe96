// Package esdbserver serves any [events.Log] over EventStoreDB's gRPC protocol. Official clients in
// any language can then read, follow and audit the log, and several processes can share it.
//
// The server is a single node without replication. Calls for EventStoreDB features that it lacks
// (projections, the HTTP interface, pinned consumers) fail with an error that names the feature.
// Clients see an event only once the log reports it durable, and the bytes of events and their
// metadata pass through unchanged. If the log lacks an optional interface (events.Atomic,
// events.Tombstoner, events.Backward), the calls that need it fail.
//
// In a stream's metadata, $maxCount, $maxAge and $tb ("truncate before") limit the events that
// reads return, but they remove nothing. $acl restricts the permissions of a user's role
// (acl.go). There is one exception: a group (a persistent subscription) on the whole log receives
// the events of all streams.
//
// Shardy's own processes write through an additional gRPC service, the log link (loglink.go).
// Package events/kurrent detects it in the server's list of features.
//
// A retried append is recognised by its event IDs. If it has an expected revision, the log finds
// the first attempt however old it is. Otherwise the first attempt is found if it is among the last
// 65,536 events, including those from before a restart (ids.go). A soft delete does not change this
// (softdelete.go).
//
// A call is authenticated and authorised (access.go), its messages are converted to drafts or
// positions (append.go, read.go), and the log executes it. Every error is converted in one place
// (errors.go) to the status and trailers that clients expect. Subscribers read the log in pages at
// their own pace (page.go), and one shared tail (hub.go) wakes them when there is more. A
// subscriber that does not read therefore costs only its page and the transport's buffer of 64 KiB.
// Events are sent with a hand-written encoder (frame.go). Groups (group.go) store their state in
// system streams of the log itself.
//
// The server gives the same answers as EventStoreDB 24.10.14 for 300 random histories of appends, reads, metadata,
// deletes and tombstones. It differs on purpose in two cases. The histories do not contain them, so EventStoreDB's
// behaviour is inferred:
//
//   - If an append that recreated a stream with "no stream" is repeated, it returns the first result. EventStoreDB
//     fails it, or writes it again if the stream was deleted again.
//   - If the $tb of a deleted stream is replaced, and its name begins with $ or an earlier release deleted it, the
//     deleted events stay hidden. EventStoreDB shows them.
//
// # Rules for clients
//
//   - A repeated append has the same event IDs and the same expectation. With an expected revision or "no stream", it
//     is recognised at any age. With "any" or "stream exists", and with "no stream" on a stream that has been deleted,
//     it is recognised within the last 65,536 events, and after a restart within at most the last 64 MiB of them. A
//     partial match fails with WrongExpectedVersion.
//   - A soft delete sets $tb in the stream's metadata and discards the other metadata. It fails with
//     WrongExpectedVersion if the stream has neither events nor metadata. A later append, delete or tombstone may
//     expect "any", "no stream" or the last revision; "stream exists" fails with StreamDeleted.
//   - The next write of events or metadata recreates a soft-deleted stream, and sets $tb to the next revision. Metadata
//     that later replaces this $tb makes the deleted events readable again, as in an EventStoreDB that has not been
//     scavenged.
//   - Tombstones are permanent. Reads, appends, deletes and writes of metadata fail with StreamDeleted.
//   - Links are resolved on request. If the target is deleted or hidden from the user, only the link is returned.
//   - An $acl lists users and the groups $all and $admins, and the role cluster counts as $admins. A malformed one
//     denies access to everyone except $admins. Defaults come from $settings. Reads of the whole log omit the streams
//     that the user may not read.
//   - A caller with the role cluster may drop history (events.Dropper, drop.go). Reads of the whole log then have an event
//     of the stream $shardy-gaps in place of each run of dropped ones, whatever the ACLs say. A read of one stream fails
//     with Aborted if a drop overtakes it. A subscription to a stream that is dropped as a whole must be started again.
//   - Listing the groups of a stream that has none fails with NotFound. Listing all groups returns an empty list if
//     there are none.
package esdbserver
