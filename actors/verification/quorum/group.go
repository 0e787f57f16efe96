package quorum

import (
	"iter"
	"strings"
)

// An identity group lists the attributes that a worker may share with others: its owner, its
// network, both, or neither (the empty string). Two workers are not independent if their groups
// share a part. This relation is not transitive.
//
// Groups are stored in facts. A group without the separator has one part, so it overlaps only with
// itself and with groups that contain it.
const groupSeparator = "+"

// JoinGroup returns the identity group of a worker with this owner and network. Either may be empty, and neither may
// contain "+".
func JoinGroup(owner, network string) string {
	if owner == "" || network == "" {
		return owner + network
	}
	return owner + groupSeparator + network
}

// GroupParts yields the parts of an identity group. The empty group has none.
func GroupParts(group string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := group; rest != ""; {
			var part string
			part, rest, _ = strings.Cut(rest, groupSeparator)
			if !yield(part) {
				return
			}
		}
	}
}

// PrimaryPart returns the part of an identity group that is hardest to change: the network if there is one, and
// otherwise the owner.
func PrimaryPart(group string) string {
	return group[strings.LastIndex(group, groupSeparator)+1:]
}

// groupsOverlap reports whether two identity groups share an owner or a network.
func groupsOverlap(a, b string) bool {
	for x := range GroupParts(a) {
		for y := range GroupParts(b) {
			if x == y {
				return true
			}
		}
	}
	return false
}
