// The worker of this page: connected, or on its way to be, from start to stop.
import { type SessionEnd, type WorkerContext, Session } from "./session";

/** Standing is what the worker does, for people. */
export type WorkerStatus =
  | { phase: "off" | "connecting" | "admitted" | "leaving" }
  | { phase: "testing" | "drained" | "refused"; detail: string }
  | { phase: "retrying"; detail: string; at: number };

const drainTimeout = 10_000; // for what is under way when the worker stops
const responseTimeout = 30_000; // without an answer to a result
const sleepThreshold = 120_000; // between two looks: hidden pages are called once a minute

export class Contributor {
  private session?: Session;
  private generation = 0; // odd: started; each start and stop is another
  private stopped: Promise<void> = Promise.resolve();
  private pause?: { detail: string; at: number; end: () => void };
  private refused?: string;

  constructor(private readonly context: WorkerContext) {
    let lastCheck = Date.now();
    setInterval(() => {
      const now = Date.now(), s = this.session;
      if (now - lastCheck > sleepThreshold) this.reconnect("this machine slept");
      else if (s && s.lastResultAt > s.lastMessageAt && now - s.lastResultAt > responseTimeout) this.reconnect("the orchestrator does not answer");
      lastCheck = now;
    }, 10_000);
  }

  get started(): boolean {
    return this.generation % 2 === 1;
  }

  get status(): WorkerStatus {
    const s = this.session;
    if (this.refused !== undefined) return { phase: "refused", detail: this.refused };
    if (s?.leaving) return { phase: "leaving" };
    if (!this.started) return { phase: "off" };
    if (this.pause) return { phase: "retrying", detail: this.pause.detail, at: this.pause.at };
    if (s?.drainReason !== undefined) return { phase: "drained", detail: s.drainReason };
    if (s?.benchmarkReason) return { phase: "testing", detail: s.benchmarkReason };
    return { phase: s?.admitted ? "admitted" : "connecting" };
  }

  get admitted() {
    return this.session?.admitted;
  }

  /** start connects, and stays connected until stop. */
  async start(): Promise<void> {
    if (this.started) return;
    const generation = ++this.generation;
    this.refused = undefined;
    this.context.onChange();
    await this.stopped;
    for (let failures = 0; this.generation === generation;) {
      const s = this.session = new Session(this.context);
      this.context.onChange();
      const end = await s.ended;
      if (this.generation !== generation) return;
      this.session = undefined;
      if (end.final) {
        this.refused = end.reason;
        this.generation++;
        break;
      }
      failures = end.admitted ? 0 : failures + 1;
      await this.backOff(end, failures);
    }
    this.context.onChange();
  }

  /** rest pauses between two connections, as the protocol asks. */
  private async backOff(end: SessionEnd, failures: number): Promise<void> {
    const time = Math.max(end.minDelay, end.stable && end.admitted ? 0 : Math.random() * Math.min(250 * 2 ** failures, 30_000));
    if (time === 0) return;
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, time);
      this.pause = { detail: end.reason, at: Date.now() + time, end: () => { clearTimeout(timer); resolve(); } };
      this.context.onChange();
    });
    this.pause = undefined;
  }

  /** renew connects anew because the connection may be dead. Tasks come along. */
  reconnect(reason: string): void {
    if (!this.started) return;
    if (this.pause) this.pause.end();
    else this.session?.abandon(reason);
  }

  /** stop hands back what has not begun, finishes the rest and says goodbye. */
  stop(): Promise<void> {
    if (this.started) {
      this.generation++;
      this.pause?.end();
      if (this.session) this.stopped = this.drainAndClose(this.session);
      this.context.onChange();
    }
    return this.stopped;
  }

  private async drainAndClose(s: Session): Promise<void> {
    const { taskTable } = this.context;
    s.drain();
    taskTable.returnTasks(false);
    const wait = async (busy: () => boolean, time: number) => {
      for (const end = Date.now() + time; busy() && !s.closed && Date.now() < end;) await new Promise((resolve) => setTimeout(resolve, 50));
    };
    await wait(() => taskTable.tasks.size > 0, drainTimeout);
    await wait(() => taskTable.awaitingReceipts, 1000);
    this.closeSession(s);
  }

  private closeSession(s: Session): void {
    this.context.taskTable.returnTasks(true);
    s.close();
    if (this.session === s) this.session = undefined;
    this.context.onChange();
  }

  /** vanish hands everything back at once: the page is about to be frozen or closed. */
  stopNow(): void {
    if (this.started) this.generation++;
    this.pause?.end();
    if (!this.session) return;
    this.session.drain();
    this.closeSession(this.session);
  }

  /** credit says anew how many tasks this worker would hold. */
  updateCredits(): void {
    this.session?.sendCredits();
  }
}
