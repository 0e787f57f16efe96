// Package forward carries requests and their replies between the members of a cluster.
//
// The transport can lose any message. The sender's Outbox therefore keeps each request until it is answered, and
// resends it under the same command ID, if necessary to the shard's next owner. The receiver's Inbox drops the copies
// of a request that is still in progress. For a copy that arrives later, the entity finds the command ID in its stream.
package forward
