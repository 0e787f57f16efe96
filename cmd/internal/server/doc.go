// Package server runs an orchestrator on a host: as the service of the Debian package, and as a member of a cluster.
// The process itself is assembled by package orchestrator. The subpackage autotls obtains its certificate, and reload
// reads its tokens and certificates again while it runs.
//
// # The service
//
// "shardy setup" calls [Plan], which writes nothing, and then [Config.Apply], which replaces the configuration
// atomically and restarts the service. If the orchestrator exits instead of becoming ready, the configuration and the
// service return to their previous state.
//
// This code runs as root. It changes files only in the directory of [ConfigFile], where the service cannot write.
// Elsewhere, the service could replace a file with a link, and root would then give it access to the link's target.
//
// # The cluster
//
// [MembershipChange] derives the owners of the shards from the list of members. [Steer] redirects workers to other
// members while the process is isolated, and otherwise spreads them evenly. All decisions use only this process's local
// state. Members that briefly disagree may move a worker more often than necessary, but never lose its tasks.
package server
