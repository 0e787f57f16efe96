// Package browser serves the join page, which turns a browser tab into a worker.
//
// The page uses the same protocol and gateway as any other worker, and is trusted no more than they
// are. It is embedded in this binary and contacts no other host except mirrors. Looking up a worker's record
// requires a signature by that worker's key. The page must be served over TLS or from a loopback
// address, because browsers offer cryptography only in secure contexts.
//
// The TypeScript sources are in src, and the served files in static. To regenerate the scripts, run
//
//	go test ./gateway/browser -run Bundle -rewrite
package browser
