package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// This example runs a WASI program that converts its input to upper case.
func Example() {
	ctx := context.Background()
	program, err := os.ReadFile(programFile)
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(client.Config{Addresses: []string{orchestratorURL()}})
	if err != nil {
		log.Fatal(err)
	}
	module, err := c.Admit(ctx, &operatorv1.AdmitModuleRequest{Module: program})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.Run(ctx, client.Spec(module), client.Chunks([]string{"one\n", "two\n"}), os.Stdout); err != nil {
		log.Fatal(err)
	}
	// Output:
	// ONE
	// TWO
}

// The program of this example prints the file /data/title, and then its input in lower case because it
// has an argument.
func ExampleClient_Admit() {
	ctx := context.Background()
	program, err := os.ReadFile(programFile)
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(client.Config{Addresses: []string{orchestratorURL()}})
	if err != nil {
		log.Fatal(err)
	}
	module, err := c.Admit(ctx, &operatorv1.AdmitModuleRequest{Module: program, Program: &operatorv1.Program{
		Args: []string{"-l"},
		Data: []*operatorv1.DataFile{{Name: "title", Content: []byte("Result: ")}},
	}})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.Run(ctx, client.Spec(module), client.Chunks([]string{"QUIET\n"}), os.Stdout); err != nil {
		log.Fatal(err)
	}
	// Output: Result: quiet
}

// This example produces its chunks on demand, and takes the steps of Run one at a time. Another process
// could wait for the pipeline and download its output.
func ExampleClient_Submit() {
	ctx := context.Background()
	c, module := admitExample(ctx)
	seeds := func(yield func(client.Chunk) bool) {
		for seed := range 3 {
			read := func() ([]byte, error) { return fmt.Appendf(nil, "seed %d\n", seed), nil }
			if !yield(client.Chunk{Size: 32, Origin: fmt.Sprint("seed ", seed), Read: read}) {
				return
			}
		}
	}
	spec := client.Spec(module)
	spec.RequestId = "sweep-1" // Submitting it again continues the same pipeline.
	s, err := c.Submit(ctx, spec, seeds, nil)
	if err != nil {
		log.Fatal(err)
	}
	if err := s.Finish(ctx); err != nil {
		log.Fatal(err)
	}
	pipeline, err := c.Wait(ctx, s.ID, nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(pipeline.Settled, "chunks")
	if _, err := c.WriteOutput(ctx, s.ID, os.Stdout, client.OutputOptions{}); err != nil {
		log.Fatal(err)
	}
	// Output:
	// 3 chunks
	// SEED 0
	// SEED 1
	// SEED 2
}

// This example prints each result as soon as it is verified, in the order of completion.
func ExampleClient_Results() {
	ctx := context.Background()
	c, module := admitExample(ctx)
	s, err := c.Submit(ctx, client.Spec(module), client.Chunks([]string{"red", "green", "blue"}), nil)
	if err != nil {
		log.Fatal(err)
	}
	if err := s.Finish(ctx); err != nil {
		log.Fatal(err)
	}
	for result, err := range c.Results(ctx, s.ID) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("chunk %d: %s\n", result.Chunk, result.Data)
	}
	// Unordered output:
	// chunk 0: RED
	// chunk 1: GREEN
	// chunk 2: BLUE
}

// In this example a long chunk runs out of fuel and fails the pipeline, which is then resumed with more.
func ExampleClient_FailedChunks() {
	ctx := context.Background()
	c, module := admitExample(ctx)
	spec := client.Spec(module)
	spec.Stages[0].Template.FuelLimit = 200_000
	id, err := c.Run(ctx, spec, client.Chunks([]string{"short", strings.Repeat("long", 25_000)}), io.Discard)
	if _, ended := errors.AsType[*client.EndedError](err); !ended {
		log.Fatalf("the pipeline has not failed: %v", err)
	}
	for failed, err := range c.FailedChunks(ctx, id) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("chunk %d: %s\n", failed.Chunk, failed.Cause)
	}

	if _, err := c.ResumePipeline(ctx, &operatorv1.ResumePipelineRequest{Id: id, FuelLimit: 100_000_000}); err != nil {
		log.Fatal(err)
	}
	var out bytes.Buffer
	if _, err := c.WriteOutput(ctx, id, &out, client.OutputOptions{Follow: true}); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d bytes: %.13s...\n", out.Len(), &out)
	// Output:
	// chunk 1: out of fuel at the limit of 200000
	// 100005 bytes: SHORTLONGLONG...
}

// admitExample takes the first steps of the package's example.
func admitExample(ctx context.Context) (*client.Client, *eventv1.ModuleAdmitted) {
	program, err := os.ReadFile(programFile)
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(client.Config{Addresses: []string{orchestratorURL()}})
	if err != nil {
		log.Fatal(err)
	}
	module, err := c.Admit(ctx, &operatorv1.AdmitModuleRequest{Module: program})
	if err != nil {
		log.Fatal(err)
	}
	return c, module
}
