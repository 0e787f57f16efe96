// Describes a failed run as docs/reference/worker-protocol.md#diagnose-a-failure specifies. The layout of the
// WASI host's state is that of link.ReadEnd, and the clipping is that of quorum.NewDiagnosis.
import type { Diagnosis } from "./protocol";

/** stateBytes is the size of the WASI host's state. */
export const stateBytes = 8192;

const stateHead = 64;
const stderrKeep = 2048; // bytes that the host keeps from the start of standard error, and again from its end
const maxCause = 256;
const maxStderr = 2048;
const gap = "\n[...]\n";

/** The causes for modules that hold no text, by the number with which the host refused to go on. */
const hostFailures: Record<number, string> = {
  1: "standard output exceeds the limit for a job: the chunk size plus 4 MiB, and at most 16 MiB",
  2: "the chunk and the program do not fit in memory: use smaller chunks or raise --memory",
  3: "call depth exceeds 1,200, the recursion limit for programs that are not compiled by Go",
  4: "the job's shared data is missing or does not match the files given with --data",
};

const decode = (b: Uint8Array, invalid = "?") => new TextDecoder("utf-8", { ignoreBOM: true }).decode(b).replace(/\uFFFD+/g, invalid);

/** clip shortens a text to limit bytes of UTF-8 by replacing its middle with a marker. */
function clip(text: string, limit: number, marker: string): string {
  const b = new TextEncoder().encode(text), head = limit / 4;
  if (b.length <= limit) return text;
  return decode(b.subarray(0, head), "") + marker + decode(b.subarray(b.length - (limit - head - marker.length)), "");
}

/** diagnose returns a diagnosis within the protocol's limits. */
export function diagnose(cause: string, stderr = ""): Diagnosis {
  return { cause: clip(cause, maxCause, gap.trim()), stderr: clip(stderr, maxStderr, gap) };
}

/**
 * readEnd decodes stateBytes of the WASI host's state. It accepts any bytes, because the program may
 * have overwritten them. The cause is empty if the program itself trapped.
 */
export function readEnd(state: Uint8Array): Diagnosis {
  const view = new DataView(state.buffer, state.byteOffset, stateBytes);
  const word = (i: number) => view.getUint32(4 * i, true);
  const textAt = stateBytes - maxCause, textLength = word(textAt / 4 - 1);
  let cause = "";
  if (textLength >= 1 && textLength <= maxCause) cause = decode(state.subarray(textAt, textAt + textLength));
  else if (word(11) !== 0) cause = hostFailures[word(11)] ?? "";
  else if (word(0) === 1 && word(1) !== 0) cause = `exit status ${word(1) | 0}`;

  const kept = state.subarray(stateHead, stateHead + 2 * stderrKeep), written = word(2);
  if (written <= kept.length) return { cause, stderr: decode(kept.subarray(0, written)) };
  const oldest = stderrKeep + written % stderrKeep; // The second half is a ring buffer.
  const tail = new Uint8Array([...kept.subarray(oldest), ...kept.subarray(stderrKeep, oldest)]);
  return { cause, stderr: decode(kept.subarray(0, stderrKeep)) + gap + decode(tail) };
}

/** trapCause combines the cause from readEnd with the engine's name for the trap, as link.End.Cause does. */
export function trapCause(cause: string, trap: string): string {
  const crashed = "the program crashed";
  return cause.startsWith(crashed) ? trap + cause.slice(crashed.length) : cause || trap;
}
