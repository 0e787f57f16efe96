// The entry point of a Web Worker. It runs modules one at a time, so that the page stays free to
// answer the orchestrator.
import { runOnGPU } from "./gpu";
import { run, type Run } from "./module";
import type { Result } from "./protocol";

/** ThreadRequest asks a thread to run a module on the CPU or, if gpu is set, on the GPU. */
export type ThreadRequest = Run & { gpu?: boolean };

/** ThreadReply holds the module's result, or the reason why it could not be run. */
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
