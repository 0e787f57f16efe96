package cluster

import "hash/fnv"

// Place returns the member that should own a shard. It uses rendezvous hashing, so a member that
// joins or leaves does not move shards between two other members. It reports false if there are no
// members.
func (s State) Place(shard int) (owner Member, ok bool) {
	var best uint64
	for _, m := range s.Members {
		if w := weight(shard, m.Node); !ok || w > best || w == best && m.Node < owner.Node {
			owner = m
			best = w
			ok = true
		}
	}
	return owner, ok
}

func weight(shard int, node string) uint64 {
	h := fnv.New64a()
	h.Write([]byte{byte(shard), byte(shard >> 8)})
	h.Write([]byte(node))
	// FNV's high bits barely depend on the last bytes, so they are mixed with the finaliser of
	// MurmurHash3.
	x := h.Sum64()
	x = (x ^ x>>33) * 0xff51afd7ed558ccd
	x = (x ^ x>>33) * 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
