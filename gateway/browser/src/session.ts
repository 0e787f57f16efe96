// One connection to the orchestrator, as described in docs/reference/worker-protocol.md. The browser answers
// pings itself, so this code never sees them.
import type { GPUBackend } from "./gpubackend";
import type { ThreadPool } from "./threadpool";
import type { TaskTable, Sender } from "./tasktable";
import { type Identity, verify } from "./identity";
import type { BlobCache } from "./blobcache";
import { credits, initialPrefetch } from "./credits";
import { type Admitted, type Assign, Code, type FromOrchestrator, BenchmarkKind, type Benchmark, decode, Refusal, type Rejected, outgoing, type PartialPayload, type Settled, subprotocol } from "./protocol";
import { storeReceipt, type Receipt } from "./receipts";
import { helloText, recordedText, refusedText, rejectedText, bytesEqual, sha256 } from "./signed";
import { type Bytes, Malformed, Message } from "./wire";

/**
 * Claim is the capacity that this worker declares. It only caps the values that the orchestrator
 * measures.
 */
export interface Claim { mflops: number; memory: number; cores: number; os: string; engine: string }

/** WorkerContext is the state that outlives a connection. */
export interface WorkerContext {
  readonly identity: Identity;
  readonly taskTable: TaskTable;
  readonly blobs: BlobCache;
  readonly pool: ThreadPool;
  readonly gpu: GPUBackend;
  readonly claim: Claim;
  /** invitation returns the invitation to a pool, or "". */
  invitation(): string;
  /** displayName returns the name for the leaderboard, or "". */
  displayName?(): string;
  threads(): number;
  /** declinesWork reports whether the worker stays connected without taking new tasks. */
  declinesWork(): boolean;
  /** onChange is called when the displayed state may have changed. */
  onChange(): void;
}

/** SessionEnd describes why a connection ended, and whether and when to reconnect. */
export interface SessionEnd {
  reason: string;
  final: boolean; // reconnecting would not help
  minDelay: number; // ms to wait before reconnecting
  stable: boolean; // the connection was open for more than a second
  admitted: boolean;
}

const handshakeTimeout = 15_000;
const responseTimeout = 30_000; // ms without any message after a result has been uploaded
const stallTimeout = 60_000; // ms; an orchestrator with a slow store may pause reading for 30 s
const minTransferRate = 16; // bytes per ms; about the orchestrator's minimum
const reviewInterval = 250; // ms between two reviews of the credits

export class Session implements Sender {
  readonly ended: Promise<SessionEnd>;
  admitted?: Admitted;
  benchmarkReason = ""; // status text while a benchmark runs
  drainReason?: string; // set once the orchestrator stops assigning tasks
  poolName = ""; // the pool of which the worker is a member
  leaving = false;
  closed = false;

  private readonly socket: WebSocket;
  private serverKey: Bytes = new Uint8Array();
  private answerDue?: number; // when a message must have arrived, because a result was sent
  private uploadEnd = 0; // when the results sent so far will have arrived at the minimum rate
  private sentBytes = 0; // passed to the socket
  private uploads: { start: number; end: number }[] = []; // the payloads that may still be buffered, as ranges of sentBytes
  private progress = { sent: 0, at: 0 }; // the bytes that had left the socket's buffer at the last sign of life
  private pendingAssign?: Assign;
  private announcedAt = 0; // when pendingAssign arrived
  private proofSentAt = 0;
  private longQueues = false; // the orchestrator supports credits that follow the workload
  private receiptRequests = false; // the orchestrator answers requests for receipts
  private sentCredits = 0;
  private review?: ReturnType<typeof setTimeout>;
  private gpuBenchmarked = false; // a GPU benchmark ran since the last Admitted message
  private handlerChain: Promise<void> = Promise.resolve();
  private readonly end: Pick<SessionEnd, "reason" | "final" | "minDelay"> = { reason: "", final: false, minDelay: 0 };
  private resolveEnded!: (e: SessionEnd) => void;
  private readonly handshakeTimer: ReturnType<typeof setTimeout>;

  constructor(private readonly context: WorkerContext) {
    this.ended = new Promise((resolve) => this.resolveEnded = resolve);
    this.socket = new WebSocket(`${location.origin.replace(/^http/, "ws")}/ws/worker`, subprotocol);
    this.socket.binaryType = "arraybuffer";
    let opened = 0;
    this.handshakeTimer = setTimeout(() => this.abandon("the orchestrator is not responding"), handshakeTimeout);
    this.socket.onopen = () => {
      opened = Date.now();
      this.send(outgoing.hello(context.identity.publicKey));
    };
    this.socket.onmessage = (e: MessageEvent<ArrayBuffer>) => {
      this.answerDue = undefined;
      this.progress.at = Date.now();
      const at = performance.now();
      this.handlerChain = this.handlerChain.then(() => this.handleMessage(new Uint8Array(e.data), at)).catch((failure) => {
        console.warn("shardy:", failure);
        this.end.reason ||= failure instanceof Malformed ? `the orchestrator sent a malformed message: ${failure.message}` : String(failure);
        this.socket.close(1000);
      });
    };
    this.socket.onclose = () => void this.handlerChain.then(() => this.markEnded(opened > 0 && Date.now() - opened > 1000));
  }

  private markEnded(stable: boolean): void {
    this.closed = true;
    clearTimeout(this.handshakeTimer);
    clearTimeout(this.review);
    this.context.taskTable.detach(this);
    this.resolveEnded({ ...this.end, reason: this.end.reason || (stable ? "the connection was lost" : "the orchestrator is not responding"), stable, admitted: !!this.admitted });
  }

  send(...messages: Bytes[]): void {
    if (this.socket.readyState !== WebSocket.OPEN) return;
    for (const m of messages) {
      this.socket.send(m);
      this.sentBytes += m.length;
    }
    if (messages.length < 2) return;
    this.uploads.push({ start: this.sentBytes - messages[1]!.length, end: this.sentBytes });
    this.uploadEnd = Math.max(this.uploadEnd, Date.now()) + messages[1]!.length / minTransferRate;
    this.answerDue = this.uploadEnd + responseTimeout;
  }

  /**
   * unresponsive reports whether a result has stalled or its answer is overdue. A page cannot see a
   * message arrive in parts, so the payloads in transit get the time that they need at the minimum rate.
   */
  get unresponsive(): boolean {
    if (this.uploadStalled()) return true;
    return this.answerDue !== undefined && Date.now() > this.answerDue + (this.pendingAssign?.inputSize ?? 0) / minTransferRate;
  }

  /**
   * uploadStalled reports whether sending has paused within a payload for stallTimeout.
   * It never does in a browser whose bufferedAmount falls only by whole messages.
   */
  private uploadStalled(): boolean {
    const sent = this.sentBytes - this.socket.bufferedAmount, now = Date.now();
    if (sent !== this.progress.sent) this.progress = { sent, at: now };
    this.uploads = this.uploads.filter((u) => sent < u.end);
    return this.uploads.some((u) => u.start < sent) && now - this.progress.at >= stallTimeout;
  }

  /** drain tells the orchestrator that the worker is stopping and wants no new tasks. */
  drain(): void {
    this.leaving = true;
    this.send(outgoing.drain("the worker is stopping"));
  }

  /** requestReceipts asks for the receipts that may have been lost, if the orchestrator supports that. */
  requestReceipts(): void {
    if (this.receiptRequests && !this.closed) this.context.taskTable.requestReceipts();
  }

  /** close closes the connection normally. The orchestrator reassigns any remaining tasks. */
  close(): void {
    this.socket.close(1000);
  }

  /**
   * abandon gives up a connection that is presumed dead, without sending a close frame yet. The
   * worker's next connection takes over its tasks and makes the orchestrator close this one.
   */
  abandon(reason: string): void {
    this.socket.onopen = this.socket.onmessage = this.socket.onclose = null;
    setTimeout(() => this.socket.close(), handshakeTimeout);
    this.end.reason ||= reason;
    this.markEnded(this.admitted !== undefined);
  }

  private async handleMessage(data: Bytes, at: number): Promise<void> {
    const { taskTable } = this.context, assign = this.pendingAssign;
    if (assign) {
      this.pendingAssign = undefined;
      if (data.length !== assign.inputSize || !bytesEqual(await sha256(data), assign.inputSum)) throw new Malformed("the input does not match the size or hash in its task");
      if (this.leaving) this.send(outgoing.failed(assign.token, "the worker is stopping"));
      else taskTable.add(assign, data, at - this.announcedAt);
      return;
    }
    const m = decode(data);
    switch (m.kind) {
      case "challenge": return this.sendProof(m);
      case "welcome":
        this.longQueues = m.longQueues;
        this.receiptRequests = m.receiptRequests;
        this.poolName = m.pool;
        taskTable.meter.connected(at - this.proofSentAt);
        return this.handleWelcome(m.resume, m.partialResult);
      case "benchmark": return void this.runBenchmark(m);
      case "admitted":
        this.admitted = m;
        this.benchmarkReason = "";
        if (this.gpuBenchmarked) this.context.gpu.benchmarkPassed = m.gpuMops > 0;
        this.gpuBenchmarked = false;
        this.sendCredits();
        this.adjustCredits();
        this.requestReceipts();
        break;
      case "assign":
        this.pendingAssign = m;
        this.announcedAt = at;
        return;
      case "cancel": taskTable.drop(m.tokens); return;
      case "settled": return this.handleSettled(m);
      case "receipts": return this.handleReceipts(m);
      case "receiptAnswer": return taskTable.continueRequests(m.unrecorded);
      case "rejected": return this.handleRejected(m);
      case "drain": this.drainReason = m.reason; break;
      case "error":
        this.end.reason = m.detail;
        this.end.final = [Code.Version, Code.Signature, Code.Banned, Code.Invitation].includes(m.code);
        if (m.code === Code.Replaced) this.end.minDelay = 30_000; // another worker is using this key
    }
    this.context.onChange();
  }

  /** sendCredits sends the number of tasks that this worker is willing to hold. */
  sendCredits(): void {
    if (!this.admitted || this.leaving) return;
    this.sentCredits = this.wantedCredits();
    this.send(outgoing.credits(this.sentCredits));
  }

  private wantedCredits(): number {
    if (this.context.declinesWork()) return 0;
    const threads = this.context.threads();
    const wanted = this.longQueues ? credits(this.context.taskTable.workload(threads)) : threads * initialPrefetch;
    return Math.min(wanted, this.admitted?.credits || Infinity);
  }

  /**
   * adjustCredits sends new credits after a measurement, unless the change is so small that it can
   * wait for the next review. Reviews go on while there are measurements, which age without events.
   */
  adjustCredits(): void {
    if (!this.admitted || this.closed) return;
    const n = this.wantedCredits(), sent = this.sentCredits, { taskTable } = this.context;
    if (n !== sent && (this.review === undefined || n > sent * 1.5 || n < sent / 4)) this.sendCredits();
    if (this.review !== undefined || !taskTable.meter.measured) return;
    this.review = setTimeout(() => {
      this.review = undefined;
      if (taskTable.tasks.size === 0) taskTable.meter.forgetIfIdle(performance.now());
      this.adjustCredits();
    }, reviewInterval);
  }

  private async sendProof(m: FromOrchestrator & { kind: "challenge" }): Promise<void> {
    const { identity, taskTable } = this.context;
    const invitation = this.context.invitation();
    if (invitation && !m.pools) {
      this.end.reason = "it runs a release without pools, so the invitation was not sent";
      this.end.final = true;
      return this.close();
    }
    this.serverKey = m.server;
    this.send(outgoing.proof(await identity.sign(helloText(m.nonce, m.server, identity.publicKey)), taskTable.held, invitation));
    this.proofSentAt = performance.now();
  }

  private async handleWelcome(resume: bigint[], partial: PartialPayload): Promise<void> {
    clearTimeout(this.handshakeTimer);
    this.send(outgoing.profile({ ...this.context.claim, gpu: await this.context.gpu.describe(), name: this.context.displayName?.() }));
    this.context.taskTable.attach(this, resume, partial);
  }

  /** runBenchmark runs a benchmark challenge and sends the answer. */
  private async runBenchmark(q: Benchmark): Promise<void> {
    const { blobs, pool, gpu } = this.context;
    this.benchmarkReason = q.again || "The orchestrator is measuring this browser's performance.";
    this.context.onChange();
    try {
      const module = await blobs.module(q.module), run = { module, shared: [], input: q.input, fuel: q.fuel, maxOutput: 16 << 20 };
      if (q.measures === BenchmarkKind.GPU) {
        this.gpuBenchmarked = true;
        const { fuel, output } = await gpu.runBenchmark(run);
        return this.send(outgoing.answer(q.nonce, q.prepare ? {} : { digest: await sha256(output), fuel, output }));
      }
      if (q.prepare) return this.send(outgoing.answer(q.nonce, {}));
      const r = await pool.run(run, 30_000).result;
      this.send(outgoing.answer(q.nonce, { digest: await sha256(r.output), fuel: r.fuel }));
    } catch (e) {
      this.send(outgoing.answer(q.nonce, { failure: String(e).slice(0, 256) }));
    }
  }

  private async handleSettled(m: Settled): Promise<void> {
    const { taskTable, identity } = this.context, task = taskTable.settle(m);
    this.uploadEnd = Math.min(this.uploadEnd, Date.now() + taskTable.unsettledBytes / minTransferRate);
    if (!m.receipt.length || !task || m.tokens.length !== 1) return;
    await this.verifyAndStore(refusedText(identity.publicKey, m.tokens[0]!, m.reason, m.at), m.receipt, { refused: m, job: task.assign.job, slot: task.assign.slot });
  }

  private async handleReceipts(m: FromOrchestrator & { kind: "receipts" }): Promise<void> {
    const body = new Message(m.body);
    if (!bytesEqual(body.bytes(1), this.context.identity.publicKey)) throw new Malformed("the receipt is for another worker");
    const mismatches = this.context.taskTable.checkReceipts(body);
    if (mismatches) console.warn(`shardy: ${mismatches} receipts do not match the results that this worker sent`);
    await this.verifyAndStore(recordedText(m.body), m.signature, { recorded: m.raw });
  }

  private async handleRejected(m: Rejected): Promise<void> {
    this.end.reason = m.detail;
    this.end.final = [Refusal.ProfileInvalid, Refusal.Banned].includes(m.reason);
    this.end.minDelay = 1000 * (m.retry || 30);
    await this.verifyAndStore(await rejectedText(this.context.identity.publicKey, m.reason, m.at, m.detail), m.receipt, { handleRejected: m });
  }

  /**
   * verifyAndStore stores a receipt if its signature is valid. If the disk is full, the receipt is
   * lost but work continues.
   */
  private async verifyAndStore(text: Bytes, signature: Bytes, r: Receipt): Promise<void> {
    if (!await verify(this.serverKey, signature, text)) return console.warn("shardy: ignoring a receipt with an invalid signature");
    await storeReceipt(this.serverKey, this.context.identity.publicKey, r).catch((e) => console.warn("shardy: cannot store a receipt:", e));
    this.context.onChange();
  }
}
