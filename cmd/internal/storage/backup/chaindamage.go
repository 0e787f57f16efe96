package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A chainDamage describes the damage to a copy of a chain. The zero value means that the copy is intact.
type chainDamage struct {
	// Files names the damaged objects up to the first one that the rest of the copy depends on. A manifest thus stays
	// small even if all objects are gone.
	Files  []string `json:"files"`
	Cause  string   `json:"cause"`  // describes the last of Files
	Height uint64   `json:"height"` // the last block that can be restored
}

func (d chainDamage) exists() bool { return len(d.Files) > 0 }

func (d chainDamage) has(name string) bool { return slices.Contains(d.Files, name) }

// essential reports whether the later objects are useless without o. A snapshot can be installed without the changes
// of validators that lead to it; the node then cannot prove them to light clients.
func (o chainObject) essential() bool { return o.kind() != changesKind }

// survey passes the objects of a copy to examine, in order, until that returns ErrDamaged for an essential one.
func (p chainPart) survey(examine func(chainObject) error) (d chainDamage, _ error) {
	for _, o := range p.Objects {
		err := examine(o)
		if err == nil {
			continue
		}
		if !errors.Is(err, ErrDamaged) {
			return d, err
		}
		d.Files = append(d.Files, o.Name)
		d.Cause = damageText(err)
		if !o.essential() {
			d.Height = p.Height
			continue
		}
		d.Height = 0
		if o.kind() == blocksKind {
			d.Height = o.Height - uint64(o.Items)
		}
		return d, nil
	}
	return d, nil
}

// without returns the part of a copy that can be restored despite the damage. It has no objects if the genesis is damaged.
func (p chainPart) without(d chainDamage) chainPart {
	all := p.Objects
	p.Objects = nil
	gap := false // Each change of validators is proved by the one before it.
	for _, o := range all {
		switch {
		case d.has(o.Name) && o.essential():
			return p.upTo(d.Height)
		case d.has(o.Name):
			gap = true
		case o.essential() || !gap:
			p.Objects = append(p.Objects, o)
		}
	}
	return p
}

// upTo shortens a copy to a height at which one of its objects ends.
func (p chainPart) upTo(height uint64) chainPart {
	p.Objects = slices.DeleteFunc(p.Objects, func(o chainObject) bool { return o.Height > height })
	p.Height = height
	for _, o := range p.Objects {
		p.Head = cmp.Or(o.Head, p.Head)
	}
	return p
}

// describeDamage returns the text that reports damage to the operator.
func describeDamage(cause string, reached, want uint64) string {
	if reached >= want {
		return cause + "; no block is lost"
	}
	return fmt.Sprintf("%s; the chain can be restored up to block %d of %d", cause, reached, want)
}

// damageText returns the file and the cause that an ErrDamaged names.
func damageText(err error) string { return strings.TrimPrefix(err.Error(), ErrDamaged.Error()+": ") }

// A chainChoice is the result of chooseChain.
type chainChoice struct {
	part   chainPart   // the objects to load; it has none if no copy has an intact genesis
	newest chainDamage // the damage to the newest copy, which is the one that runs repair
	cause  string      // describes the first damage that was found, or is empty
	want   uint64      // the height of the highest copy
}

// chooseChain reads copies of one chain, which are given oldest first, and selects the one whose intact part reaches
// the highest block. It reads an older copy only if that may be higher.
func (a *archive) chooseChain(ctx context.Context, copies []chainPart) (c chainChoice, _ error) {
	for i, p := range slices.Backward(copies) {
		c.want = max(c.want, p.Height)
		if len(c.part.Objects) > 0 && p.Height <= c.part.Height {
			continue
		}
		d, err := p.survey(func(o chainObject) error {
			_, err := a.readObject(ctx, o.object)
			return err
		})
		if err != nil {
			return c, err
		}
		if i == len(copies)-1 {
			c.newest = d
		}
		c.cause = cmp.Or(c.cause, d.Cause)
		intact := p.without(d)
		if len(c.part.Objects) == 0 || intact.Height > c.part.Height {
			c.part = intact
		}
	}
	return c, nil
}

// report describes the damage after the chosen copy was loaded up to a height. refusal is loadChain's ErrDamaged, or nil.
func (c chainChoice) report(height uint64, refusal error) string {
	cause := c.cause
	if refusal != nil {
		cause = damageText(refusal)
	}
	switch {
	case cause == "":
		return ""
	case len(c.part.Objects) == 0:
		return cause + "; the chain cannot be restored without its genesis"
	}
	return describeDamage(cause, height, c.want)
}
