// The worker's tasks, from their arrival until the orchestrator settles them. They survive
// reconnects.
import type { GPUBackend } from "./gpubackend";
import { type ThreadPool, Stopped } from "./threadpool";
import type { Identity } from "./identity";
import type { BlobCache } from "./blobcache";
import { type Workload, WorkloadMeter } from "./credits";
import type { Run } from "./module";
import { type Assign, Outcome, type Result, outgoing, type PartialPayload, type Settled } from "./protocol";
import { bytesEqual, checksum, hex, resultText, sha256 } from "./signed";
import { type Bytes, Message } from "./wire";

/** Sender is a connection on which task messages can be sent. */
export interface Sender {
  send(...messages: Bytes[]): void;
  adjustCredits(): void;
}

export interface Task {
  assign: Assign; // see continueAs
  readonly since: number;
  state: "waiting" | "running" | "returned";
  gpu?: boolean; // whether the task runs on the GPU
  result?: SignedResult;
  sentAt?: number; // when the result was last sent
  failure?: string; // a failure that waits for a connection to report it
  stop?: () => void;
}

/** SignedResult is a result with its output's hash, its signature, and the ms that its task was queued. */
interface SignedResult extends Result { sum: Bytes; signature: Bytes; queued: number }

/** SentResult holds the values that the receipt for a result must contain. */
interface SentResult {
  job: string;
  slot: number;
  checksum: string;
  recorded: boolean; // the current connection has acknowledged it as recorded, so a receipt is due
  requested?: boolean; // the current round of requests has covered it
}

const maxUnreceipted = 4096; // limit on results remembered until their receipt arrives
const maxRequestedReceipts = 256; // limit on the results in one request

/** computation returns a text that is equal for the assignments of a job that must have the same result. */
const computation = (a: Assign): string =>
  [a.job, a.fuel, a.maxOutput, hex(a.module), hex(a.inputSum), ...a.shared.map((s) => hex(s.sha256))].join(" ");

export class TaskTable {
  readonly tasks = new Map<bigint, Task>();
  readonly counts = { returned: 0, recorded: 0, refused: 0, late: 0, failed: 0, fuel: 0n };
  private readonly sent = new Map<bigint, SentResult>();
  readonly meter = new WorkloadMeter();
  // The tasks that wait for a download, a thread or the GPU, with their times of arrival, oldest first.
  private readonly waiting = new Map<Task, number>();
  private readonly resumed = new Set<Task>(); // the unfinished tasks of earlier connections
  private lastStart = 0; // when a run last started
  private sender?: Sender;
  private requesting = false; // a request for receipts awaits its answer

  constructor(
    private readonly identity: Identity,
    private readonly blobs: BlobCache,
    private readonly pool: ThreadPool,
    private readonly gpu: GPUBackend,
    private readonly onChange: () => void,
    private readonly onResult?: (job: string, fuel: bigint) => void,
  ) {}

  get held(): bigint[] {
    return [...this.tasks.keys()].slice(0, 4096);
  }

  /** workload returns the measurements from which the credits follow. */
  workload(runners: number): Workload {
    const w = this.meter.workload(runners), [oldest] = this.waiting.values();
    // Long tasks that follow short ones must lower the credits before the first of them finishes.
    if (w.run > 0 && oldest !== undefined) w.run = Math.max(w.run, performance.now() - Math.max(this.lastStart, oldest));
    return w;
  }

  /**
   * add acknowledges a task and starts it. A redelivered task is acknowledged again, and its
   * result, if any, is resent. download is the time that the input took to arrive.
   */
  add(assign: Assign, input: Bytes, download: number): void {
    this.sender?.send(outgoing.ack([assign.token]));
    const old = this.tasks.get(assign.token);
    if (old) {
      this.report(old);
      return;
    }
    if (this.continueAs(assign)) return;
    const task: Task = { assign, since: Date.now(), state: "waiting" };
    this.tasks.set(assign.token, task);
    this.meter.received(input.length, download);
    this.sender?.adjustCredits();
    this.onChange();
    void this.execute(task, input);
  }

  /**
   * continueAs gives a new assignment to an unfinished task that computes the same, and reports whether there is one.
   * A worker that has lost its slot during a sleep may receive a slot of the same job when it returns.
   */
  private continueAs(assign: Assign): boolean {
    const task = [...this.resumed].find((t) => t.assign.job === assign.job);
    if (!task || computation(task.assign) !== computation(assign)) return false;
    this.sender?.send(outgoing.failed(task.assign.token, "the task continues as a later attempt"));
    this.tasks.delete(task.assign.token);
    task.assign = assign;
    this.tasks.set(assign.token, task);
    return true;
  }

  private async execute(task: Task, input: Bytes): Promise<void> {
    const a = task.assign, isCurrent = () => this.tasks.get(task.assign.token) === task;
    const arrived = performance.now();
    let started = arrived;
    this.waiting.set(task, arrived);
    try {
      const options = { mirrors: a.mirrors, onProgress: this.reportDownload };
      const [module, shared] = await Promise.all([
        this.blobs.module(a.module, { ...options, ticket: a.moduleTicket, mirrorTicket: a.moduleMirrorTicket }),
        this.blobs.shared(a.shared, options),
      ]);
      if (!isCurrent()) return;
      const request = { module, shared, input, fuel: a.fuel, maxOutput: a.maxOutput };
      const runOn = async <T>(backend: { run(r: Run, timeout: number, onStart: () => void): { result: Promise<T>; stop: () => void } }) => {
        const run = backend.run(request, a.timeout, () => {
          task.state = "running";
          this.waiting.delete(task);
          started = this.lastStart = performance.now();
          this.onChange();
        });
        task.stop = run.stop;
        const result = await run.result;
        task.stop = undefined;
        return result;
      };
      task.gpu = this.gpu.accepts(module);
      let result = task.gpu ? await runOn(this.gpu) : undefined;
      if (!result) {
        if (!isCurrent()) return;
        task.gpu = false;
        result = await runOn(this.pool);
      }
      const took = performance.now() - started;
      let signed: SignedResult, signedFor: Assign;
      do { // The assignment can change while the result is being signed.
        signedFor = task.assign;
        signed = await this.signResult(signedFor, result, Math.floor(started - arrived));
      } while (signedFor !== task.assign);
      if (!isCurrent()) return;
      task.result = signed;
      task.state = "returned";
      this.counts.returned++;
      this.counts.fuel += result.fuel;
      this.onResult?.(a.job, result.fuel);
      this.meter.ran(result.output.length, took);
      this.sender?.adjustCredits();
    } catch (e) {
      this.waiting.delete(task);
      if (e instanceof Stopped || !isCurrent()) return;
      task.failure = String(e);
      this.counts.failed++;
    } finally {
      this.resumed.delete(task);
    }
    this.report(task);
    this.onChange();
  }

  /** reportDownload tells the orchestrator that a task waits for the named blob, if one does. */
  private readonly reportDownload = (name: Bytes): void => {
    for (const { assign: a } of this.waiting.keys()) {
      if (!bytesEqual(a.module, name) && !a.shared.some((s) => bytesEqual(s.sha256, name))) continue;
      this.sender?.send(outgoing.downloading(a.token));
      return;
    }
  };

  /** report sends a task's result or failure, if it has one. Without a connection, attach does so later. */
  private report(task: Task, offset = 0): void {
    if (!this.sender) return;
    if (task.failure !== undefined) {
      this.tasks.delete(task.assign.token);
      this.sender.send(outgoing.failed(task.assign.token, task.failure));
    } else if (task.result) {
      const r = task.result;
      task.sentAt = performance.now();
      this.sender.send(outgoing.result(task.assign, r, r.sum, r.signature, r.queued, offset), r.output.subarray(offset));
    }
  }

  private async signResult(a: Assign, r: Result, queued: number): Promise<SignedResult> {
    const sum = await sha256(r.output);
    const signature = await this.identity.sign(await resultText(a, r, sum));
    this.sent.set(a.token, { job: a.job, slot: a.slot, checksum: hex(await checksum(r, sum)), recorded: false });
    if (this.sent.size > maxUnreceipted) this.sent.delete(this.sent.keys().next().value!);
    return { ...r, sum, signature, queued };
  }

  /**
   * settle removes the tasks that the orchestrator has settled. It returns the task of the first
   * token, if that was known.
   */
  settle(m: Settled): Task | undefined {
    const task = this.tasks.get(m.tokens[0] ?? 0n);
    const kind = m.outcome === Outcome.Rejected ? "refused" : m.outcome === Outcome.Stale ? "late" : "recorded";
    this.counts[kind] += m.tokens.length;
    for (const token of m.tokens) {
      const sent = this.sent.get(token);
      if (sent) sent.recorded = m.outcome === Outcome.Recorded;
      const { result, sentAt } = this.tasks.get(token) ?? {};
      if (sent?.recorded && result && sentAt) this.meter.settled(result.output.length, sentAt, performance.now());
    }
    this.drop(m.tokens);
    this.sender?.adjustCredits();
    return task;
  }

  /** unsettledBytes is the total size of the outputs that the orchestrator has not settled. */
  get unsettledBytes(): number {
    let total = 0;
    for (const t of this.tasks.values()) total += t.result?.output.length ?? 0;
    return total;
  }

  /** awaitingReceipts reports whether a recorded result still lacks its receipt. */
  get awaitingReceipts(): boolean {
    return this.requesting || [...this.sent.values()].some((s) => s.recorded);
  }

  /**
   * requestReceipts asks for all receipts that the connection will not bring by itself: those for the results of
   * earlier connections, and for those whose task has ended without the outcome Recorded.
   */
  requestReceipts(): void {
    if (this.requesting) return;
    for (const sent of this.sent.values()) sent.requested = false;
    this.continueRequests([]);
  }

  /** continueRequests forgets the results that will never have a receipt, and sends the round's next request. */
  continueRequests(unrecorded: bigint[]): void {
    for (const token of unrecorded) this.sent.delete(token);
    if (!this.sender) return;
    const next = [...this.sent].filter(([token, s]) => !s.recorded && !s.requested && !this.tasks.has(token)).slice(0, maxRequestedReceipts);
    for (const [, sent] of next) sent.requested = true;
    this.requesting = next.length > 0;
    if (this.requesting) this.sender.send(outgoing.receiptRequest(next.map(([token, s]) => ({ job: s.job, slot: s.slot, token }))));
  }

  /**
   * checkReceipts compares receipts with the results that were sent, and returns the number that do
   * not match. An unknown token accuses nobody: the result may be from before the page was loaded.
   */
  checkReceipts(body: Message): number {
    let mismatches = 0;
    for (const r of body.messages(3)) {
      const token = r.uint64(3), sent = this.sent.get(token);
      this.sent.delete(token);
      if (!sent) continue;
      if (sent.job !== r.text(1) || sent.slot !== r.uint32(2) || sent.checksum !== hex(r.bytes(4)) || !r.uint64(5)) mismatches++;
    }
    return mismatches;
  }

  /** drop removes tasks and stops their runs. */
  drop(tokens: Iterable<bigint>): void {
    const started: Task[] = [];
    for (const token of tokens) {
      const task = this.tasks.get(token);
      if (!task) continue;
      this.tasks.delete(token);
      this.resumed.delete(task);
      if (this.waiting.delete(task)) task.stop?.();
      else started.push(task);
    }
    // These stop last. Otherwise the pool would start a new thread for each of the waiting ones.
    for (const task of started) task.stop?.();
    this.onChange();
  }

  /**
   * attach switches to a new connection. It drops the tasks that were not resumed, and resends the
   * others' acks, results and failures. A result whose upload broke goes first, from where it broke.
   */
  attach(sender: Sender, resumed: bigint[], partial: PartialPayload): void {
    const keep = new Set(resumed);
    this.drop(this.held.filter((token) => !keep.has(token)));
    this.sender = sender;
    this.requesting = false;
    for (const sent of this.sent.values()) sent.recorded = false;
    const open = [...this.tasks.values()];
    for (const t of open) if (!t.result && t.failure === undefined) this.resumed.add(t);
    const acks = open.filter((t) => !t.result).map((t) => t.assign.token);
    if (acks.length) sender.send(outgoing.ack(acks));
    const broken = open.find((t) => t.result && bytesEqual(t.result.sum, partial.sha256));
    if (broken) this.report(broken, partial.size);
    for (const t of open) if (t !== broken) this.report(t);
  }

  detach(sender: Sender): void {
    if (this.sender === sender) this.sender = undefined;
  }

  /**
   * returnTasks gives the waiting tasks back to the orchestrator. If all is set, it also returns
   * the running ones.
   */
  returnTasks(all: boolean): void {
    const tokens = [...this.tasks.values()].filter((t) => t.state === "waiting" || all && t.state === "running").map((t) => t.assign.token);
    for (const token of tokens) this.sender?.send(outgoing.failed(token, "the worker is stopping"));
    this.drop(tokens);
  }
}
