package operators

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/written"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	maxLearned     = 8
	maxAnswerBytes = 4 << 20
	askTimeout     = 5 * time.Second
)

// Discovery configures the search for a ledger's operators.
type Discovery struct {
	Directory    *offer.Directory
	Seeds        []string // base URLs that the worker's owner has chosen
	File         string   // keeps the endpoints that were learned, for a start at which no seed answers
	Limit        int      // the most operators to serve
	MinPrice     uint64   // in micro-units per megafuel; cheaper offers are left out
	AllowPrivate bool
	// SeedTransport carries the requests to Seeds, and Transport all others. Unless AllowPrivate is set, Transport
	// MUST connect only to public addresses. No redirect is followed.
	SeedTransport, Transport http.RoundTripper
	// Traffic holds the bytes that both transports have sent and received.
	Traffic *atomic.Int64
}

// sources are the orchestrators that a worker asks for operators.
type sources struct {
	*Discovery
	log     *slog.Logger
	learned []string
	failing map[string]bool // the sources that failed in the last round
}

func newSources(d *Discovery, log *slog.Logger) *sources {
	s := &sources{Discovery: d, log: log}
	data, err := written.File(d.File, 64<<10)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the known operators", "error", err)
	}
	for endpoint := range strings.FieldsSeq(string(data)) {
		if offer.CheckEndpoint(endpoint) != nil || len(s.learned) == maxLearned {
			log.Warn("ignoring the rest of a damaged list of operators", "file", d.File)
			break
		}
		s.learned = append(s.learned, endpoint)
	}
	return s
}

// appendNew appends the elements of more that list lacks.
func appendNew(list []string, more ...string) []string {
	for _, s := range more {
		if !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}

// ask merges the answers of all sources into the directory.
func (s *sources) ask(ctx context.Context) {
	all := appendNew(slices.Clone(s.Seeds), s.learned...)
	answers := make([]*ledgerv1.OperatorDirectory, len(all))
	failures := make([]error, len(all))
	var requests sync.WaitGroup
	for i, base := range all {
		requests.Go(func() { answers[i], failures[i] = s.fetch(ctx, base) })
	}
	requests.Wait()
	failing := map[string]bool{}
	for i, base := range all {
		err := failures[i]
		if err == nil {
			err = s.Directory.Merge(answers[i], time.Now())
		}
		if err != nil && !s.failing[base] && ctx.Err() == nil {
			s.log.Warn("cannot get verified operators", "server", base, "cause", phrase.ClipBytes(err.Error(), 512))
		}
		failing[base] = err != nil
	}
	s.failing = failing
}

func (s *sources) fetch(ctx context.Context, base string) (*ledgerv1.OperatorDirectory, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	address := fmt.Sprintf("%s%s?validators=%d", base, offer.Path, s.Directory.ValidatorsVersion())
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	transport := s.Transport
	if slices.Contains(s.Seeds, base) {
		transport = s.SeedTransport
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("HTTP status %d; it may run without --mesh, or an older release", resp.StatusCode)
	}
	body, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxAnswerBytes))
	if err != nil {
		return nil, err
	}
	answer := new(ledgerv1.OperatorDirectory)
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, answer); err != nil {
		return nil, err
	}
	if len(answer.Operators) == 0 {
		return nil, errors.New("it knows no operator that runs with --mesh-endpoint")
	}
	return answer, nil
}

// remember makes the first offers sources. Earlier sources are only displaced, because all offers expire while the
// worker is offline.
func (s *sources) remember(offers []*ledgerv1.WorkOffer) {
	var learned []string
	for _, o := range offers {
		learned = appendNew(learned, o.Endpoint)
	}
	learned = appendNew(learned, s.learned...)
	learned = learned[:min(len(learned), maxLearned)]
	if slices.Equal(learned, s.learned) {
		return
	}
	s.learned = learned
	if err := durable.Replace(s.File, []byte(strings.Join(learned, "\n")+"\n")); err != nil {
		s.log.Warn("cannot store the known operators", "error", err)
	}
}
