// Package rogue provides a Byzantine validator for tests. It can violate the protocol in every way
// that its key and its connections allow, and each kind of fault is enabled separately.
//
// Its misbehaviour is really sent over a libp2p host, and is counted. Apart from the enabled faults
// it acts as a normal validator, so the faults reach the other validators in the middle of their
// work. It cannot sign with other validators' keys. It does not try to exhaust the local machine:
// its floods pause regularly to leave CPU time to others.
//
// The package is not part of the product, and only tests may import it.
//
// This package is not offered to other programs, and may change in any release.
package rogue
