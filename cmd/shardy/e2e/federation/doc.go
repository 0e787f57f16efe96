// Package federation tests several operators that share a ledger: killed and paused leaders,
// damaged files, Byzantine validators, hostile clients, orchestrators that join later, and
// exactly-once payment.
package federation
