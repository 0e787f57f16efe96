package esdbserver

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// permission is an operation on a stream. Its value is the key that the operation has in an $acl.
type permission string

const (
	permRead      permission = "$r"
	permWrite     permission = "$w"
	permDelete    permission = "$d"
	permReadMeta  permission = "$mr"
	permWriteMeta permission = "$mw"
)

// These names in an $acl stand for groups of users.
const (
	aclAll    = "$all"
	aclAdmins = "$admins" // callers with RoleCluster, which bypasses ACLs anyway
)

// settingsStream holds the default ACLs for streams that have none of their own.
const settingsStream = "$settings"

// acl maps each permission to the user names that have it, or to $all. A permission that is not in
// the map is not restricted.
type acl map[permission][]string

// denyAll replaces a malformed $acl, so that an ACL that was meant to restrict access never grants
// it to all users.
var denyAll = acl{permRead: {}, permWrite: {}, permDelete: {}, permReadMeta: {}, permWriteMeta: {}}

// parseACL parses an $acl. Each value is a name or an array of names.
func parseACL(b json.RawMessage) acl {
	if len(b) == 0 || string(b) == "null" {
		return nil
	}
	var lists map[permission]json.RawMessage
	if json.Unmarshal(b, &lists) != nil {
		return denyAll
	}
	a := acl{}
	for d, list := range lists {
		var one string
		var many []string
		switch {
		case string(list) == "null":
			continue
		case json.Unmarshal(list, &one) == nil:
			many = []string{one}
		case json.Unmarshal(list, &many) != nil:
			return denyAll
		}
		a[d] = append([]string{}, many...)
	}
	return a
}

// aclAllows reports whether the ACL of a stream grants a caller the permission. The caller's role
// must have been checked already, because an ACL can only take away permissions that the role
// grants.
func (s *Server) aclAllows(ctx context.Context, principal caller, stream string, perm permission) (bool, error) {
	if principal.role == RoleCluster {
		return true, nil
	}
	if of, ok := metadataOf(stream); ok {
		stream = of
		switch perm {
		case permRead:
			perm = permReadMeta
		case permWrite, permDelete:
			perm = permWriteMeta
		}
	}
	a, err := s.streams.streamInfo(ctx, stream)
	if err != nil {
		return false, err
	}
	list, ok := a.acl[perm]
	if !ok {
		if list, ok, err = s.defaultACL(ctx, stream, perm); err != nil {
			return false, err
		}
	}
	return !ok || slices.Contains(list, aclAll) || slices.Contains(list, principal.name), nil
}

// defaultACL returns the users that have a permission on streams whose own ACL does not mention it.
func (s *Server) defaultACL(ctx context.Context, stream string, perm permission) (list []string, ok bool, err error) {
	last, found, err := logread.Deletable(s.log, settingsStream).Last(ctx)
	if !found {
		return nil, false, err
	}
	var all struct {
		User   json.RawMessage `json:"$userStreamAcl"`
		System json.RawMessage `json:"$systemStreamAcl"`
	}
	if json.Unmarshal(last.Data, &all) != nil {
		return nil, false, nil
	}
	lists := parseACL(all.User)
	if strings.HasPrefix(stream, "$") {
		lists = parseACL(all.System)
	}
	list, ok = lists[perm]
	return list, ok, nil
}

// authorizeRead returns an error unless the caller may read stream. The empty name means the whole
// log.
func (s *Server) authorizeRead(ctx context.Context, stream string) error {
	principal := callerOf(ctx)
	ok, err := s.aclAllows(ctx, principal, sourceName(stream), permRead)
	if err == nil && !ok {
		err = denied("%s may not read stream %s", principal.name, printable(sourceName(stream)))
	}
	return err
}

// readAccessCache briefly caches which streams a reader of the whole log may read.
type readAccessCache struct {
	s         *Server
	principal caller
	known     map[string]bool
	since     time.Time
}

const (
	readAccessTTL     = time.Second
	readAccessEntries = 4096
)

func (v *readAccessCache) canRead(ctx context.Context, stream string) (bool, error) {
	// A reader that did not see the gaps would take the remaining events for the whole history.
	if v.principal.role == RoleCluster || stream == events.GapStream {
		return true, nil
	}
	if now := time.Now(); v.known == nil || len(v.known) >= readAccessEntries || now.Sub(v.since) > readAccessTTL {
		v.known = make(map[string]bool)
		v.since = now
	}
	ok, known := v.known[stream]
	if known {
		return ok, nil
	}
	ok, err := v.s.aclAllows(ctx, v.principal, stream, permRead)
	if err == nil {
		v.known[stream] = ok
	}
	return ok, err
}
