// The worker's connection loop. It keeps a session open, or reconnects, from start until stop.
import { type SessionEnd, type WorkerContext, Session } from "./session";

/** WorkerStatus is the worker's state, for display. */
export type WorkerStatus =
  | { phase: "off" | "connecting" | "admitted" | "leaving" }
  | { phase: "testing" | "drained" | "refused"; detail: string }
  | { phase: "retrying"; detail: string; at: number };

const drainTimeout = 10_000; // ms that running tasks may take after a stop
const sleepThreshold = 120_000; // ms between two checks; a hidden page's timers fire once a minute

export class WorkerConnection {
  private session?: Session;
  private generation = 0; // incremented by each start and stop; odd while started
  private stopped: Promise<void> = Promise.resolve();
  private pause?: { detail: string; at: number; end: () => void };
  private refused?: string;

  constructor(private readonly context: WorkerContext) {
    let lastCheck = Date.now();
    setInterval(() => {
      const now = Date.now(), s = this.session;
      if (now - lastCheck > sleepThreshold) this.reconnect("the device was asleep");
      else if (s?.unresponsive) this.reconnect("the orchestrator is not responding");
      else s?.requestReceipts();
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

  get poolName(): string {
    return this.session?.poolName ?? "";
  }

  get admitted() {
    return this.session?.admitted;
  }

  /**
   * start connects, and reconnects whenever the session ends, until stop is called or the
   * orchestrator refuses the worker for good.
   */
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

  /** backOff waits before the next connection attempt, as the protocol requires. */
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

  /** changeInvitation makes a started worker present its new invitation, and forgets an earlier refusal. */
  changeInvitation(): void {
    this.refused = undefined;
    this.reconnect("the invitation has changed");
  }

  /**
   * sendProfile connects a stopped worker just long enough for the orchestrator to record its profile, and reports
   * whether it did. The caller must hold the worker lock.
   */
  async sendProfile(): Promise<boolean> {
    const recorded = () => s.admitted !== undefined || s.benchmarkReason !== "";
    const s: Session = new Session({ ...this.context, onChange: () => { if (recorded()) s.close(); } });
    s.leaving = true; // The session offers no credits.
    await s.ended;
    return recorded();
  }

  /** reconnect replaces a connection that may be dead. The worker keeps its tasks. */
  reconnect(reason: string): void {
    if (!this.started) return;
    if (this.pause) this.pause.end();
    else this.session?.abandon(reason);
  }

  /**
   * stop returns the tasks that have not started, waits for the running ones and closes the
   * connection.
   */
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
    s.requestReceipts();
    await wait(() => taskTable.awaitingReceipts, 1000);
    this.closeSession(s);
  }

  private closeSession(s: Session): void {
    this.context.taskTable.returnTasks(true);
    s.close();
    if (this.session === s) this.session = undefined;
    this.context.onChange();
  }

  /**
   * stopNow returns all unfinished tasks immediately. It is used when the page is about to be
   * frozen or closed.
   */
  stopNow(): void {
    if (this.started) this.generation++;
    this.pause?.end();
    if (!this.session) return;
    this.session.drain();
    this.closeSession(this.session);
  }

  /** updateCredits sends the number of tasks that this worker is willing to hold. */
  updateCredits(): void {
    this.session?.sendCredits();
  }
}
