package catalog

import (
	"crypto/sha256"
	"hash/fnv"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An index holds the declarations by name and by message type. It does not change after it is built.
type index struct {
	entities     map[string]*declare.Entity
	facts        map[reflect.Type]declare.Fact[proto.Message]
	commands     map[reflect.Type]declare.Command[proto.Message]
	contentTypes []string
}

var declared = newIndex()

func newIndex() index {
	x := index{
		entities: map[string]*declare.Entity{},
		facts:    map[reflect.Type]declare.Fact[proto.Message]{},
		commands: map[reflect.Type]declare.Command[proto.Message]{},
	}
	for _, t := range types {
		x.entities[t.name] = t.declaration
		for _, f := range t.declaration.Facts {
			message, fact := f.Erase()
			x.facts[reflect.TypeOf(message)] = fact
			if fact.Content != nil {
				x.contentTypes = append(x.contentTypes, events.TypeOf(message))
			}
		}
		for _, c := range t.declaration.Commands {
			message, command := c.Erase()
			x.commands[reflect.TypeOf(message)] = command
		}
	}
	return x
}

// undeclared describes the streams of other applications, and of entity types that a program adds to its own host.
var undeclared = &declare.Entity{ValidID: declare.IsOneOf(), Unsharded: true}

// Entity returns the declaration of the entity type with the given name. It never returns nil.
func Entity(name string) *declare.Entity {
	if d := declared.entities[name]; d != nil {
		return d
	}
	return undeclared
}

// Shard returns the shard of an entity, among the given number of shards.
func Shard(entity actors.Address, shards int) int {
	key := entity.ID
	if shardKey := Entity(entity.Room).ShardKey; shardKey != nil {
		key = shardKey(key)
	}
	hash := fnv.New32a()
	hash.Write([]byte(key))
	return int(hash.Sum32() % uint32(shards))
}

// Fact returns the declaration of a fact's type, or the zero value for nil and for any other message.
func Fact(f events.Fact) declare.Fact[proto.Message] { return declared.facts[reflect.TypeOf(f)] }

// ContentTypes returns the types of the facts for which Content can return something.
func ContentTypes() []string { return slices.Clone(declared.contentTypes) }

// Content returns the well-formed references to content that a fact of the given stream begins to use.
func Content(stream string, f events.Fact) declare.Content {
	contentOf := Fact(f).Content
	if contentOf == nil {
		return declare.Content{}
	}
	_, id, _ := strings.Cut(stream, "-")
	content := contentOf(id, f)
	content.Blobs = slices.DeleteFunc(content.Blobs, isMalformed)
	if isMalformed(content.Manifest) {
		content.Manifest = nil
	}
	return content
}

func isMalformed(ref *eventv1.BlobRef) bool { return len(ref.GetSha256()) != sha256.Size }

// Secrets returns the secret fields of a fact and of the command that caused it. Either may be nil.
func Secrets(f events.Fact, cmd *eventv1.Command) [2]declare.Secrets {
	body, command := lookUp(cmd)
	return [2]declare.Secrets{call(Fact(f).Secrets, f), call(command.Secrets, body)}
}

// Role returns the declared role of a command.
func Role(cmd *eventv1.Command) declare.Role {
	_, command := lookUp(cmd)
	return command.Role
}

// KeepsTime reports whether the command keeps its time when it is retried after an outage of the log.
func KeepsTime(cmd *eventv1.Command) bool {
	_, command := lookUp(cmd)
	return command.KeepsTime
}

// RepeatsNoEffects reports whether a finished entity that is loaded for the command need not repeat its effects.
func RepeatsNoEffects(cmd *eventv1.Command) bool {
	body, command := lookUp(cmd)
	return call(command.RepeatsNoEffects, body)
}

// MayAddContent reports whether the command may be the first to refer to some content.
func MayAddContent(cmd *eventv1.Command) bool {
	body, command := lookUp(cmd)
	return !call(command.AddsNoContent, body)
}

// poolRules is the rules version that introduced pools.
const poolRules = 4

// IgnoresPools reports whether the command concerns pools, and a member with the given rules version would not notice.
func IgnoresPools(cmd *eventv1.Command, rules uint32) bool {
	if rules >= poolRules {
		return false
	}
	body, command := lookUp(cmd)
	return call(command.UsesPools, body)
}

// Downgrade changes a command in place, so that members with the given rules version understand it. If it returns an
// error, the command must not be sent; see declare.ErrUpgrading and declare.ErrSkipped.
func Downgrade(cmd *eventv1.Command, rules uint32) error {
	if rules >= actors.Rules {
		return nil
	}
	body, command := lookUp(cmd)
	tooNew := command.Rules > rules
	switch {
	case IgnoresPools(cmd, rules), tooNew && command.Earlier == declare.Refuse:
		return declare.ErrUpgrading
	case tooNew && command.Earlier == declare.Skip:
		return declare.ErrSkipped
	case command.Downgrade != nil:
		return command.Downgrade(body, rules)
	}
	return nil
}

func lookUp(cmd *eventv1.Command) (body proto.Message, command declare.Command[proto.Message]) {
	body = declare.Body(cmd)
	return body, declared.commands[reflect.TypeOf(body)]
}

// call calls an optional function of a declaration, or returns the zero value.
func call[R any](f func(proto.Message) R, m proto.Message) (result R) {
	if f == nil {
		return result
	}
	return f(m)
}
