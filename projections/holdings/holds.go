package holdings

import "context"

// Holds reports for each blob whether it counts towards the tenant's stored bytes.
func (x *Index) Holds(ctx context.Context, tenant string, sums [][32]byte) (held []bool, err error) {
	err = x.read(ctx, func(s *state) {
		held = make([]bool, len(sums))
		for i, sum := range sums {
			_, held[i] = s.held[holding{s.tenantIDs[tenant], s.blobIDs[sum]}]
		}
	})
	return held, err
}
