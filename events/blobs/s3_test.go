//go:build s3

package blobs

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs/s3test"
	"github.com/shardy-network/orchestrator/events/memlog"
)

func TestS3(t *testing.T) {
	server := s3test.Start(t)
	newBucket = server.Bucket
	defer func() { newBucket = nil }()
	for name, test := range map[string]func(*testing.T){
		"put and get": TestPutAndGet, "limits": TestLimits, "sweep": TestSweep, "concurrent puts": TestConcurrentPutsOfSameBlob,
		"erase": TestErase, "paused process": TestAPausedProcessCannotRestoreErasedBlobs,
		"concurrent erasures": TestConcurrentErasuresOfOnePackAreAllFinal, "forget": TestForgetAfterAnotherProcessHasErased,
		"damage": TestDamagedBlobIsAbsentForEveryProcessUntilItIsPutAgain,
	} {
		t.Run(name, test)
	}
	for _, c := range []struct {
		name string
		test func(*testing.T, *s3test.Server)
	}{
		{"multipart upload", testMultipartUpload},
		{"renewal and sweep", testRenewalAndSweep},
		{"conditional writes", testConditionalWrites},
		{"markers", testMarkers},
		{"wrong configuration", testWrongConfiguration},
		{"outage", testOutage},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(t, server) })
	}
}

func testMultipartUpload(t *testing.T, server *s3test.Server) {
	s, all := openPacking(t, server.Bucket(t), Options{}), numbered(0, 1, 20<<20)
	must(t, s.PutAll(t.Context(), all))
	wantStored(t, s, all)
	must(t, s.Erase(t.Context(), sumsOf(all)))
	wantMissing(t, s, all)
}

// testRenewalAndSweep shortens the slack, and must let real time pass, because the server dates the objects.
func testRenewalAndSweep(t *testing.T, server *s3test.Server) {
	at, log := server.Bucket(t), plainLog{memlog.New()}
	s, sweeper := openPacking(t, at, Options{Log: log}), openPacking(t, at, Options{Log: log})
	s.backend.slack, sweeper.backend.slack = 2*time.Second, 0
	renewed, shrunk, large := numbered(0, 2, 64), numbered(2, 3, 64), numbered(5, 2, events.MaxStagedBytes+1)
	must(t, errors.Join(s.PutAll(t.Context(), renewed), s.PutAll(t.Context(), shrunk), s.PutAll(t.Context(), large)))
	time.Sleep(2 * s.backend.slack)
	limit := time.Now().Add(-s.backend.slack)
	for _, b := range []events.Blob{renewed[0], large[0]} {
		if size, err := s.Renew(t.Context(), b.Sum()); err != nil || size != int64(len(b.Data())) {
			t.Fatalf("Renew = %d, %v", size, err)
		}
	}
	done, err := sweeper.Sweep(t.Context(), func(sum [32]byte) bool { return sum == shrunk[0].Sum() }, time.Since(limit))
	if must(t, err); done.Kept != 1 || done.Removed < 3 {
		t.Errorf("Sweep = %+v", done)
	}
	wantStored(t, sweeper, []events.Blob{renewed[0], shrunk[0], large[0]})
	wantErased(t, sweeper, []events.Blob{shrunk[1], shrunk[2], large[1]})
}

func testConditionalWrites(t *testing.T, server *s3test.Server) {
	must(t, openPacking(t, server.Bucket(t), Options{Log: plainLog{memlog.New()}}).CheckPacks(t.Context()))
}

func testMarkers(t *testing.T, server *s3test.Server) {
	s, id := openPacking(t, server.Bucket(t), Options{}), []byte("deployment")
	if _, err := s.ReadMarker(t.Context(), "id"); !errors.Is(err, ErrNotFound) {
		t.Errorf("a missing marker: %v", err)
	}
	must(t, s.WriteMarker(t.Context(), "id", id))
	s.RequireMarker("id", id)
	if got, err := s.ReadMarker(t.Context(), "id"); !bytes.Equal(got, id) || errors.Join(err, s.Check(t.Context())) != nil {
		t.Errorf("ReadMarker = %q, %v", got, err)
	}
	must(t, errors.Join(s.DeleteMarker(t.Context(), "id"), s.DeleteMarker(t.Context(), "id")))
	wantUnavailable(t, s, false)
}

// wantUnavailable checks that a store reports neither success nor a missing blob.
func wantUnavailable(t *testing.T, s *Store, writes bool) {
	t.Helper()
	_, read := s.Get(t.Context(), [32]byte{1}, 1)
	failures := map[string]error{"Get": read, "Erase": s.Erase(t.Context(), [][32]byte{{1}})}
	if writes {
		_, failures["Put"] = s.Put(t.Context(), []byte("new"))
	}
	for call, err := range failures {
		if !errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: got %v, want ErrUnavailable", call, err)
		}
	}
}

func testWrongConfiguration(t *testing.T, server *s3test.Server) {
	at := server.Bucket(t)
	wantUnavailable(t, openPacking(t, strings.Replace(at, "s3://", "s3://missing-", 1), Options{}), false)
	wantUnavailable(t, openPacking(t, at+"&anonymous=true", Options{}), true)
}

func testOutage(t *testing.T, server *s3test.Server) {
	s, all := openPacking(t, server.Bucket(t), Options{}), numbered(0, 2, 64)
	must(t, s.PutAll(t.Context(), all[:1]))
	server.Stop()
	wantUnavailable(t, s, true)
	if err := s.Check(t.Context()); !errors.Is(err, ErrUnavailable) {
		t.Errorf("Check during the outage: %v", err)
	}
	server.Resume(t)
	must(t, errors.Join(s.Check(t.Context()), s.PutAll(t.Context(), all[1:])))
	wantStored(t, s, all)
}
