// A thread that runs modules, one after the other, while the page answers the orchestrator.
import { runOnGPU } from "./gpu";
import { run, type Run } from "./module";
import type { Result } from "./protocol";

/** Order is a run, on the processor or on the graphics card. */
export type ThreadRequest = Run & { gpu?: boolean };

/** Ran is what a thread answers: what the module did, or why it could not be run. */
export type ThreadReply = { result: Result } | { failure: string };

const thread = self as unknown as { onmessage: (e: MessageEvent<ThreadRequest>) => void; postMessage(r: ThreadReply, transfer: Transferable[]): void };

thread.onmessage = async ({ data }) => {
  try {
    const result = await (data.gpu ? runOnGPU(data) : run(data));
    thread.postMessage({ result }, [result.output.buffer]);
  } catch (failure) {
    thread.postMessage({ failure: String(failure) }, []);
  }
};
