package client_test

import (
	"context"
	"fmt"
	"log"
	"os"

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
