// Package released tests that the data of released versions can still be opened, replayed, served and continued, and
// that the Python client still has its released names.
//
// Each archive in testdata was written by a released binary. Never write one again with a later binary.
//
//   - dead-letters, demo and operator: data directories of the first release. The last belongs to a ledger.
//   - format3: a data directory with a log in format 3, and open jobs.
//   - rules4 and rules6: a data directory and its backup, of 1cd29f77 and f60fa808.
//   - rules7: the same of 04078c50, with an unfinished long task. It also has four validators and two provenance files.
//
// The keys in the archives were made for these tests.
package released
