// Package host runs the pure rooms as supervised actors over the event log.
//
// It promises that a command is answered, and that anybody outside hears of it, only after its facts are durable; that one entity
// decides one command at a time on the state its stream gives; that a failed or passivated entity is rebuilt from the
// log without losing a deadline; that a log which goes away is waited for: what was under way goes on when it is back,
// who waits for an answer hears ErrUnavailable at once, and no deadline that fell into the outage is held against anybody;
// and that no command between entities and no timer is dropped. Back-pressure applies to external callers only: they get
// ErrBusy when an entity's mailbox is full. Internal commands are bounded by the number of open slots.
// It does not promise that an effect is carried out once: effects are repeated after a restart, receivers answer
// repeats. A second process is fenced where the log takes appends on conditions; the
// embedded log is locked by its folder.
//
// protoactor-go is imported here only. Its persistence, cluster, futures, receive timeouts, stash, bounded mailboxes
// and exponential strategy are not used: each was measured to lose messages or to race.
//
// Roads: Tell -> shard's parent (router, timers) -> entity (Decide, append, Evolve, answer, effects) -> Tell, dispatcher,
// courier. Entities never wait for each other. An entity waits for the log only, and for the embedded one not even until
// it has synced: what has to follow that is an ending.
package host
