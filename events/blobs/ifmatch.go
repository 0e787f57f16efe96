package blobs

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
)

// An ifMatchSupport says how an object store treats the header If-Match of an upload. HTTP requires the quotes around
// an ETag, but some servers accept it only without them.
type ifMatchSupport int32

const (
	ifMatchUntested ifMatchSupport = iota
	ifMatchQuoted
	ifMatchBare
	ifMatchIgnored // Uploads succeed with a wrong ETag.
	ifMatchRefused // Uploads fail with the right ETag, in both forms.
)

// header returns the value of If-Match for an ETag.
func (m ifMatchSupport) header(etag string) string {
	bare := strings.Trim(etag, `"`)
	if m == ifMatchQuoted {
		return `"` + bare + `"`
	}
	return bare
}

func (m ifMatchSupport) isBroken() bool { return m == ifMatchIgnored || m == ifMatchRefused }

var errIfMatchRefused = fmt.Errorf("%w: its server refuses conditional writes (If-Match), so content cannot be "+
	"removed from existing packs; move the objects to a server that supports them", ErrUnavailable)

// CheckPacks tests whether the object store has the conditional writes with which packs are changed. If it lacks them,
// CheckPacks returns an error and the store writes no more packs. It does nothing if the store needs no such writes.
func (s *Store) CheckPacks(ctx context.Context) error {
	if s.backend.slack == 0 || s.packs.index == nil || s.stager != nil {
		return nil
	}
	support, err := s.backend.learnIfMatch(ctx)
	switch support {
	case ifMatchIgnored:
		return fmt.Errorf("%w: its server ignores conditional writes (If-Match), so deleted content can return to "+
			"existing packs; move the objects to a server that supports them", ErrConfig)
	case ifMatchRefused:
		return errIfMatchRefused
	}
	return err
}

// condition returns the value of If-Match for the replacement of an object with the given version, or "" for none.
func (b *backend) condition(ctx context.Context, version string) (string, error) {
	if version == "" {
		return "", nil
	}
	support, err := b.learnIfMatch(ctx)
	switch support {
	case ifMatchIgnored:
		return "", nil
	case ifMatchRefused:
		return "", errIfMatchRefused
	}
	return support.header(version), err
}

// learnIfMatch tests the server, unless an earlier test has had a result.
func (b *backend) learnIfMatch(ctx context.Context) (ifMatchSupport, error) {
	if known := ifMatchSupport(b.ifMatch.Load()); known != ifMatchUntested {
		return known, nil
	}
	support, err := b.testIfMatch(ctx)
	if err != nil {
		return ifMatchUntested, unavailable(ctx, err)
	}
	b.ifMatch.Store(int32(support))
	return support, nil
}

// testIfMatch replaces an object with its right ETag and with a wrong one. No other process knows the object's name,
// so a refusal cannot come from a competing write.
func (b *backend) testIfMatch(ctx context.Context) (ifMatchSupport, error) {
	key := writeTestMarker + "-" + rand.Text()
	write := func(condition string) error {
		return b.write(ctx, key, strings.NewReader("Shardy tests conditional writes with this file.\n"), condition)
	}
	if err := write(""); err != nil {
		return ifMatchUntested, err
	}
	defer func() { _ = b.bucket.Delete(ctx, key) }() // An object that remains is ignored.
	r, err := b.bucket.NewReader(ctx, key, nil)
	if err != nil {
		return ifMatchUntested, err
	}
	etag := versionOf(r)
	if err := r.Close(); err != nil {
		return ifMatchUntested, err
	}
	if etag == "" {
		return ifMatchIgnored, nil
	}
	for _, form := range []ifMatchSupport{ifMatchQuoted, ifMatchBare} {
		err := write(form.header(etag))
		if isRefusedCondition(err) {
			continue
		}
		if err != nil {
			return ifMatchUntested, err
		}
		err = write(form.header(strings.Repeat("0", 32)))
		if isRefusedCondition(err) {
			return form, nil
		}
		return ifMatchIgnored, err
	}
	return ifMatchRefused, nil
}
