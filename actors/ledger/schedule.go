package ledger

import (
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// runDueTasks makes the state changes, such as refunds, that earlier blocks scheduled for this
// height. It runs these scheduled tasks page by page, after any backlog from earlier heights. It
// stops after MaxDuePages pages and stores a cursor from which the next block continues.
func (d *draft) runDueTasks() {
	at, page := d.height, uint32(0)
	cursor := d.get(seal.DueCursorKey())
	if cursor != nil {
		c := decode(cursor, new(ledgerv1.DueCursor))
		at, page = c.Height, c.Page
	}
	for done := 0; done < MaxDuePages && at <= d.height; {
		trieKey := seal.DuePageKey(at, page)
		v := d.get(trieKey)
		if v == nil {
			at, page = at+1, 0
			continue
		}
		for _, task := range decode(v, new(ledgerv1.DueList)).Dues {
			d.runTask(task)
		}
		d.set(trieKey, nil)
		page++
		done++
	}
	switch {
	case at <= d.height:
		d.set(seal.DueCursorKey(), encode(&ledgerv1.DueCursor{Height: at, Page: page}))
	case cursor != nil:
		d.set(seal.DueCursorKey(), nil)
	}
	d.commitTx()
}

// runTask makes one scheduled state change.
func (d *draft) runTask(task *ledgerv1.Due) {
	switch k := task.Kind.(type) {
	case *ledgerv1.Due_Forget:
		if len(k.Forget) == len(Hash{}) {
			d.set(Hash(k.Forget), nil)
		}
	case *ledgerv1.Due_Release:
		d.release(k.Release)
	case *ledgerv1.Due_Refund:
		d.completeRefund(k.Refund.GetOwner(), k.Refund.GetJob())
	case *ledgerv1.Due_Penalty:
		d.distributePenalty(k.Penalty.GetOrchestrator(), k.Penalty.GetWorker(), k.Penalty.GetJob())
	case *ledgerv1.Due_Unslash:
		d.tx.totals.inWindow -= min(k.Unslash, d.tx.totals.inWindow)
	}
}

// storeScheduled writes the state changes that this block scheduled for later heights to the state,
// grouped by height.
func (d *draft) storeScheduled() {
	byHeight := map[uint64][]*ledgerv1.Due{}
	var heights []uint64
	for _, o := range d.block.dues {
		if byHeight[o.height] == nil {
			heights = append(heights, o.height)
		}
		byHeight[o.height] = append(byHeight[o.height], o.task)
	}
	for _, h := range heights {
		d.appendToSchedule(h, byHeight[h])
	}
	d.commitTx()
}

// appendToSchedule adds dues to the state changes scheduled for a height. These are stored in pages
// of duesPerPage entries. It fills the last page and then adds new ones. The first page stores the
// page count.
func (d *draft) appendToSchedule(height uint64, dues []*ledgerv1.Due) {
	first := decode(d.get(seal.DueKey(height)), new(ledgerv1.DueList))
	page := max(first.Pages, 1) - 1
	for last := first; len(dues) > 0; page++ {
		if page > 0 {
			last = decode(d.get(seal.DuePageKey(height, page)), new(ledgerv1.DueList))
		}
		n := min(duesPerPage-len(last.Dues), len(dues))
		last.Dues, dues = append(last.Dues, dues[:n]...), dues[n:]
		first.Pages = page + 1
		if page > 0 {
			d.set(seal.DuePageKey(height, page), encode(last))
		}
		if len(last.Dues) < duesPerPage {
			break
		}
	}
	d.set(seal.DueKey(height), encode(first))
}
