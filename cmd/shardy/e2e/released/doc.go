// Package released tests that a data directory written by a released version can still be opened,
// replayed and served.
//
// The files in testdata were written by the first release. Do not regenerate them.
package released
