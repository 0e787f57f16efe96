// Package generation reads the requests of "shardy generate" and writes their results. Package inference computes them.
//
// [Read] turns each line, row or JSON document of the input into a [Row], which holds the requests that a job receives.
// It renders the chat template, tokenises the prompt and checks all limits, so nothing is uploaded before every row is
// known to be valid or to have failed. [Rows.Write] combines the rows with their results, as a table or in OpenAI's batch
// format.
//
// # Invariants
//
//   - The output has exactly one row for each row of the input, in the same order. A row that has failed has the cause.
//   - A request depends only on the model, its own row and the flags. Its default seed also depends on the number of equal
//     requests before it.
//   - A prompt is never shortened. A limit that the user has set is never lowered.
//   - The output follows from the input and the results alone, so that "shardy verify" can derive it again. It has no time.
//   - The rows are kept in a temporary file. Each takes about 100 bytes of memory.
//
// This package is not offered to other programs, and may change in any release.
package generation
