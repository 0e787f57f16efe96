package operator

import (
	"fmt"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/shardy-network/orchestrator/actors/access"
)

// A service declares one service of the schema. The declaration stands beside the service's handlers, and is listed
// in services.
//
// Clients must know whether they may repeat a call, so the schema declares that, with the option idempotency_level.
type service struct {
	name protoreflect.FullName
	// handler returns the results of the service's generated constructor. It is called once for each API.
	handler func(a *API, opts connect.HandlerOption) (path string, h http.Handler)
	// procedures has an entry for each procedure. One that is missing is denied to everyone, and a test fails.
	procedures map[string]procedure
	// requestBytes returns the maximum size of a request, given Config.MaxRequestBytes. If it is nil, that value applies.
	requestBytes func(configured int) int
	// limits bounds the repeated fields of the service's requests; see repeatedLimits. A message that several services
	// use is declared by only one of them.
	limits fieldLimits
	// errors assigns codes to the errors of the service and of its entity. They apply to the calls of every service.
	errors []mapping
}

// A procedure declares one procedure of a service.
type procedure struct {
	roles      access.Roles  // the roles that may call it
	heartbeat  heartbeatFunc // set if and only if it streams responses
	withoutLog bool          // it appends nothing, so an outage of the log cannot leave its outcome unknown
}

// fieldLimits holds the maximum number of elements of repeated fields.
type fieldLimits = map[protoreflect.FullName]int

// procedures and methods hold the declaration and the schema of every procedure, by its path.
var (
	procedures = mergeServices(func(s *service) map[string]procedure { return s.procedures })
	methods    = mergeServices((*service).methods)
)

// methods returns the schemas of the service's procedures, by their paths.
func (s *service) methods() map[string]protoreflect.MethodDescriptor {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(s.name)
	if err != nil {
		panic(fmt.Sprintf("operator: service %q: %v", s.name, err))
	}
	list := d.(protoreflect.ServiceDescriptor).Methods()
	byPath := map[string]protoreflect.MethodDescriptor{}
	for i := range list.Len() {
		m := list.Get(i)
		byPath[s.path()+string(m.Name())] = m
	}
	return byPath
}

// path returns the prefix of the paths of the service's procedures.
func (s *service) path() string { return "/" + string(s.name) + "/" }

// mergeServices joins one table of every service. It runs during initialisation, and panics if two have the same key.
func mergeServices[K comparable, V any](table func(*service) map[K]V) map[K]V {
	all := map[K]V{}
	for _, s := range services {
		for key, value := range table(s) {
			if _, ok := all[key]; ok {
				panic(fmt.Sprintf("operator: %v is declared by two services", key))
			}
			all[key] = value
		}
	}
	return all
}

func serviceMappings() []mapping {
	var all []mapping
	for _, s := range services {
		all = append(all, s.errors...)
	}
	return all
}

// isStreaming reports whether a path is that of a procedure that streams responses.
func isStreaming(path string) bool {
	m := methods[path]
	return m != nil && m.IsStreamingServer()
}
