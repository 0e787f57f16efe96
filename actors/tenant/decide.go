package tenant

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Decide applies a change to the settings that it names. A command that changes nothing writes nothing.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	c := cmd.GetChangeTenant()
	if c == nil {
		return actors.Decision{}, fmt.Errorf("tenant: %w: %T", actors.ErrUnknownCommand, cmd.GetKind())
	}
	if err := s.check(c); err != nil {
		return actors.Decision{}, err
	}
	before := new(eventv1.TenantSettings)
	proto.Merge(before, s.Latest.GetSettings())
	after := proto.CloneOf(before)
	proto.Merge(after, c.Set)
	for _, name := range c.Unset {
		field := after.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(name))
		switch {
		case field == nil:
			return actors.Decision{}, invalid("unset: there is no setting %.64q", name)
		case c.Set.ProtoReflect().Has(field):
			return actors.Decision{}, invalid("%s is both set and unset", name)
		}
		after.ProtoReflect().Clear(field)
	}
	if proto.Equal(before, after) {
		return actors.Decision{}, nil
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.TenantChanged{
		Tenant: c.Tenant, Settings: after, By: c.By, Reason: c.Reason, AtUs: cmd.AtUs, Version: s.Latest.GetVersion() + 1,
	}}}, nil
}

func (s State) check(c *eventv1.ChangeTenant) error {
	set := c.Set
	switch {
	case c.Tenant != Defaults && !isName(c.Tenant):
		return invalid("tenant %.64q: want %s", c.Tenant, nameRule)
	case Address(c.Tenant).ID != s.ID:
		return invalid("the command for tenant %q was sent to the entity of another tenant", c.Tenant)
	case !isText(c.By) || !isText(c.Reason):
		return invalid("by and reason: want at most %d bytes of UTF-8", MaxText)
	case set == nil:
	case set.Weight != nil && (*set.Weight < 1 || *set.Weight > MaxWeight):
		return invalid("weight %d: want 1 to %d", *set.Weight, MaxWeight)
	case set.GetPool() != "" && !isName(*set.Pool):
		return invalid("pool %.64q: want %s", *set.Pool, nameRule)
	case set.GetRetentionMs() > uint64(MaxRetention.Milliseconds()):
		return invalid("retention of %d ms: want at most 100 years", *set.RetentionMs)
	}
	return nil
}

const nameRule = "1 to 64 lower-case letters, digits, '-', '_' and '.'"

func isName(s string) bool {
	return s != "" && len(s) <= MaxName && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == ""
}

func isText(s string) bool { return len(s) <= MaxText && utf8.ValidString(s) }

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}
