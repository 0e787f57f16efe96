package main

import (
	"bytes"
	"errors"
	"io"
	"math"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestFleetRunsOnePipeline(t *testing.T) {
	soaktest.SkipShort(t)
	for _, nodes := range []string{"1", "2"} {
		t.Run("nodes="+nodes, func(t *testing.T) {
			t.Parallel()
			// A single liar has nobody to agree with, so each of its results must be outvoted.
			f := runBench(t, strings.Fields("-mode fleet -workers 20 -task 100ms -rtt 10ms -dur 1s -liars 0.05 -churn 0 -nodes "+nodes))
			if f["finished"] != true || f["verified"] != f["chunks"] || f["wrong_accepted"] != 0.0 {
				t.Errorf("finished %v with %v of %v chunks, %v of them wrong", f["finished"], f["verified"], f["chunks"], f["wrong_accepted"])
			}
			for _, name := range []string{"busy_share", "busy_share_whole_run", "extra_replicas", "cpu_server_s_per_1k", "events_per_job"} {
				if f.number(name) <= 0 {
					t.Errorf("%s = %v, want a positive value", name, f[name])
				}
			}
			if f.number("busy_share") > 1 || f.number("run_s") < 0.9 || f.number("net_to_workers_bytes_per_job") < replicas*payloadSize {
				t.Error("the run was faster or cheaper than its work allows")
			}
		})
	}
}

func TestFleetWithstandsColluders(t *testing.T) {
	soaktest.SkipShort(t)
	for _, attack := range []string{"together", "one lie"} {
		t.Run(attack, func(t *testing.T) {
			t.Parallel()
			// With this bound, the referee checks every chunk, however slow the machine is.
			const flags = "-mode fleet -workers 20 -task 100ms -rtt 0s -dur 1s -liars 0.5 -churn 0 -keys 3 -max-wrong-per-million 1 -attack"
			f := runBench(t, append(strings.Fields(flags), attack))
			if f.number("held_share") == 0 || f.number("lies") == 0 || (f.number("new_keys") > 0) != (attack == "one lie") {
				t.Errorf("the liars did not follow their strategy: %v", f)
			}
			if f["wrong_accepted"] != 0.0 || f["worse_than_stated"] != false || f["sampled"] != f["chunks"] || f.number("caught_workers") == 0 {
				t.Errorf("the liars were not caught: %v", f)
			}
		})
	}
}

func TestFleetRunsChunksInSegments(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	// No worker stays for a whole chunk.
	f := runBench(t, strings.Fields("-mode fleet -workers 8 -spread 1 -rtt 10ms -stay 7s,9s -task 10s -segment 1s -chunks 2 -limit 3m"))
	if f["verified"] != 2.0 || f["wrong_accepted"] != 0.0 || f["caught_workers"] != 0.0 || f.number("work_per_chunk") < replicas {
		t.Errorf("the chunks were not computed correctly: %v", f)
	}
}

func TestWrongChunksAreCounted(t *testing.T) {
	w := workload{chunks: 3, task: time.Second}
	output := make([]byte, w.chunks*headSize)
	w.fill(1, output[headSize:2*headSize])
	if got := w.wrongChunks(output); got != 2 {
		t.Errorf("counted %d wrong chunks, want 2", got)
	}
}

func TestFleetOutlivesDepartures(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	f := runBench(t, strings.Fields("-mode fleet -workers 40 -task 200ms -rtt 10ms -dur 1s -churn 6"))
	if f["finished"] != true || f.number("departures") == 0 || f["wrong_accepted"] != 0.0 {
		t.Errorf("finished %v after %v departures, with %v wrong chunks", f["finished"], f["departures"], f["wrong_accepted"])
	}
	if f["caught_workers"] != 0.0 {
		t.Errorf("honest workers were caught: %v", f["statement"])
	}
}

func TestArrivingWorkersAreBenchmarkedAndRunBothPipelines(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	f := runBench(t, strings.Fields("-mode fleet -workers 20 -task 100ms -long-task 300ms -rtt 10ms -dur 1s -arrive 200ms -stay 1h,1s"))
	if f["finished"] != true || f["wrong_accepted"] != 0.0 || f["dead_letters"] != 0.0 || f.number("arrivals") <= 20 {
		t.Errorf("the pipelines did not complete, or no worker was replaced: %v", f)
	}
	if f.number("benchmark_requests") == 0 || f.number("returned_result_share") == 0 || f.number("first_task_p50_s") == 0 {
		t.Errorf("no worker was benchmarked and then worked: %v", f)
	}
}

// TestCountdownResultMatchesModule checks that the referee confirms an honest worker's result.
func TestCountdownResultMatchesModule(t *testing.T) {
	soaktest.SkipShort(t)
	for _, w := range []workload{
		{size: headSize, task: time.Millisecond, fuelScale: 1},
		{size: maxChunkSize, task: 10 * time.Second, fuelScale: 1},
		{size: headSize, task: 10 * time.Second, fuelScale: benchmarkedFuelScale},
	} {
		box, name := loadInSandbox(t, string(scaledCountdown(w.fuelScale)))
		input := make([]byte, w.size)
		w.fill(7, input)
		got := countdownResult(input, w.fuelScale)
		want, err := box.Run(t.Context(), sandbox.Task{Module: name, Input: input, FuelLimit: fuelHeadroom * got.Fuel})
		if err != nil || want.Status != sandbox.OK || got.Fuel != want.FuelUsed || !bytes.Equal(got.Output, want.Output) {
			t.Errorf("%+v: the worker returns %+v; the module returned %+v, %v", w, got, want, err)
		}
		if ms := int64(math.Round(float64(got.Fuel/w.fuelScale) / medianFuelPerMs)); ms != w.task.Milliseconds() {
			t.Errorf("a task of %s takes the median worker %d ms", w.task, ms)
		}
	}
}

func TestPartsCoverTheChunksOnce(t *testing.T) {
	for _, w := range []workload{{chunks: 2*maxPartChunks + 1, size: headSize}, {chunks: 3, size: maxChunkSize}} {
		seen := map[string]bool{}
		for more := true; more; {
			var inputs []*operatorv1.ChunkInput
			if inputs, more = w.part(len(seen)); len(inputs) == 0 || len(inputs)*w.size > maxChunkSize {
				t.Fatalf("%+v: a part has %d chunks", w, len(inputs))
			}
			for _, in := range inputs {
				if seen[string(in.Data[:headSize])] {
					t.Fatalf("%+v: two chunks have the same output", w)
				}
				seen[string(in.Data[:headSize])] = true
			}
		}
		if len(seen) != w.chunks {
			t.Errorf("%+v: the parts have %d chunks", w, len(seen))
		}
	}
}

func TestPopulationFollowsFlags(t *testing.T) {
	cfg, err := parse(strings.Fields("-mode fleet -workers 1000 -liars 0.05 -stalled 0.1"), t.Output())
	if err != nil {
		t.Fatal(err)
	}
	all := cfg.fleet.population()
	count := map[behaviour]int{}
	var speeds []float64
	for _, w := range all {
		count[w.behaviour]++
		speeds = append(speeds, float64(w.fuelPerMs)/medianFuelPerMs)
	}
	if count[lying] != 50 || count[stalled] != 100 {
		t.Errorf("%d liars and %d stalled workers, want 50 and 100", count[lying], count[stalled])
	}
	if lo, mid, hi := slices.Min(speeds), median(speeds), slices.Max(speeds); lo < 0.5 || lo > 0.55 || math.Abs(mid-1) > 0.1 || hi < 1.9 || hi > 2 {
		t.Errorf("speeds from %v over %v to %v, want 0.5, 1 and 2", lo, mid, hi)
	}
	if !slices.Equal(all, cfg.fleet.population()) {
		t.Error("the same seed gave different workers")
	}
	working := slices.DeleteFunc(slices.Clone(all), func(w traits) bool { return w.behaviour == stalled })
	if with, without := cfg.fleet.workload(all, time.Minute), cfg.fleet.workload(working, time.Minute); with != without {
		t.Errorf("the workload is %+v with the stalled workers and %+v without", with, without)
	}
	if cfg.fleet.seed++; slices.Equal(all, cfg.fleet.population()) {
		t.Error("another seed gave the same workers")
	}
}

func TestFleetFlagsAreChecked(t *testing.T) {
	for _, bad := range []string{
		"-workers 1", "-task 0s", "-chunk 8", "-spread 0.5", "-liars NaN", "-mbits 0", "-compare stalled", "-compare mesh",
		"-attack always", "-redundancy 1", "-credits 0", "-speed NaN", "-keys 0", "-liars 0.8 -stalled 0.3",
		"-arrive -1s", "-exponential", "-replace=false", "-long-task 1s", "-chunks -1", "-chunks 5 -long-task 1m",
	} {
		if _, err := parse(strings.Fields("-mode fleet "+bad), t.Output()); !errors.Is(err, errFlag) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func TestLinkDelaysAndLimitsTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		c := &linkConn{Conn: near, link: link{rtt: 100 * time.Millisecond, bytesPerS: 1e5}, count: new(traffic)}
		sent, got := make([]byte, 100_000), make([]byte, 100_000)
		fillPayload(1, sent)
		transfer := func(from io.Writer, to io.Reader) time.Duration {
			begun := time.Now()
			clear(got)
			go func() { _, _ = from.Write(sent) }()
			if _, err := io.ReadFull(to, got); err != nil || !bytes.Equal(got, sent) {
				t.Fatalf("the data did not arrive intact: %v", err)
			}
			return time.Since(begun).Round(time.Millisecond)
		}
		if up, down := transfer(c, far), transfer(far, c); up+down != 2100*time.Millisecond {
			t.Errorf("100 kB took %s up and %s down, want one second each and one round trip", up, down)
		}
		if c.count.up.Load() != 100_000 || c.count.down.Load() != 100_000 {
			t.Errorf("counted %d bytes up and %d down", c.count.up.Load(), c.count.down.Load())
		}
	})
}

func TestBusyShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f fleet
		f.present.add(4)
		time.Sleep(time.Hour)
		start := f.workerTime()
		f.busy.add(2)
		time.Sleep(time.Second)
		f.present.add(-2)
		time.Sleep(2 * time.Second)
		if got := f.workerTime().busySince(start); got != 0.75 {
			t.Errorf("6 busy seconds of 8 give %v", got)
		}
	})
}
