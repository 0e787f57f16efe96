// Package attest implements the checksums, attestations and receipts that package proof exports and tests. Workers
// import it directly, so that they do not link the verifiers and their elliptic curves.
//
// This package is not offered to other programs, and may change in any release.
package attest
