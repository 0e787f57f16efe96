// Command shardy-bench measures the orchestrator's throughput, latency, and use of CPU, memory and
// disk. It runs the server, the workers and the client as separate processes that communicate over
// sockets on one machine. Each run prints one line of JSON.
//
// A job counts as verified when its 1 KiB payload has been submitted, two different worker
// processes have returned the payload's first bytes, the results have been compared, the verdict is
// durable, and the client has received it. The server is the real orchestrator, started through its
// Go API.
//
// The workers return the module's output without running it in a sandbox, so the benchmark measures
// the orchestrator rather than WebAssembly. Client and server share the machine's CPUs. Resource
// use is read from /proc, so the command runs only on Linux.
//
// Mode fleet instead feeds thousands of simulated workers from one pipeline, under the default
// policy. They run in the client's process, sleep instead of computing, and differ in speed,
// round-trip time and bandwidth. Some may leave, lie or stall, and -attack gives the liars one of the
// strategies of shardy-sim. See docs/figures.md.
//
// Mode content counts the bytes that the server sends until up to 500 workers have the same shared data.
//
// Mode history passes -jobs jobs through a server with tokens, quotas and a -retention period, which discards events
// after -keep-history. The jobs are the 64-byte chunks of three overlapping pipelines, and one single job for each
// pipeline. A new key visits for every 500 jobs, and the regular workers reconnect. The run fails unless all jobs are
// verified, all pipelines are dropped and, with -mesh 1, all jobs are paid. It prints the figures of each tenth to
// standard error, and restarts the server after the first and the last. Sizes on disk exclude the reserve. For the
// rate without a horizon, repeat the run with -keep-history 0.
//
// The -compare flag compares a run with the "ceiling", an external baseline benchmark that accepts
// the same load flags and prints the same JSON fields.
package main
