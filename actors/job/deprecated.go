//lint:file-ignore SA1019 The deprecated variable Room must keep its deprecated type.

package job

import "github.com/shardy-network/orchestrator/actors"

// Room is the former name of [EntityType].
//
// Deprecated: Use [EntityType].
var Room = actors.Room[State](EntityType)

// Dice is the former name of [Sampler].
//
// Deprecated: Use [Sampler].
type Dice = Sampler

// setReferee sets the referee's state, and its copies in the deprecated fields.
func (s *State) setReferee(r refereeState) {
	s.referee = r
	s.Drawn = r.request.GetDrawn()
	s.Price = r.request.GetPrice()
	s.Backing = r.request.GetBacking()
	s.DrawnBy = r.request.GetDraw()
	s.Asked = r.asked
	s.Again = r.reviewed
	s.Spots = r.request.GetSpots()
	s.Whole = r.request.GetWhole()
}
