// The entry point of the page at /join, which turns a browser tab into a worker.
import { unsupportedReason } from "./support";
import { loadSettings, acquireWorkerLock, Conditions, cores, engine, maxModuleMemory, saveSettings, withWorkerLock } from "./conditions";
import { GPUBackend } from "./gpubackend";
import { WorkerConnection } from "./connection";
import { bindNameControls, type Contribution, displayName, showContribution } from "./displayname";
import { ThreadPool } from "./threadpool";
import { TaskTable } from "./tasktable";
import { importKeyFile, generateKeyFile, type Identity, loadIdentity } from "./identity";
import { BlobCache } from "./blobcache";
import { takeInvitation } from "./invitation";
import { Payment } from "./payment";
import * as receipts from "./receipts";
import { fetchRecord } from "./record";
import { element, describeGPU, setCount, formatDuration, formatBenchmark, saveFile, showStatus, showTasks, setText } from "./view";

/** WorkerRecord holds the orchestrator's counts of this worker's results. */
interface WorkerRecord { agreed: number; contradicted: number; refused: number; lost: number; contribution?: Contribution }

class Page {
  private readonly settings = loadSettings();
  private readonly pool = new ThreadPool(document.documentElement.dataset.thread!, this.settings.threads);
  private readonly gpu: GPUBackend;
  private readonly blobs = new BlobCache();
  private readonly taskTable: TaskTable;
  private readonly worker: WorkerConnection;
  private readonly payment: Payment;
  private readonly conditions = new Conditions((networkChanged) => this.reconcile(networkChanged));
  private wanted = sessionStorage.getItem("shardy wanted") === "yes"; // survives reloads of this tab
  private lockWait?: AbortController; // set while waiting for the worker lock
  private releaseLock?: () => void; // set while holding the worker lock
  private invitation = takeInvitation();
  private otherTabActive = false;
  private record?: WorkerRecord;
  private lastRecordFetch = { recorded: -1, at: 0 };
  private renderPending = false;

  constructor(private readonly identity: Identity) {
    const onChange = () => {
      if (this.wanted && this.worker.status.phase === "refused") this.setWanted(false);
      this.scheduleRender();
    };
    const { thread, samples } = document.documentElement.dataset;
    this.gpu = new GPUBackend(thread!, samples!, onChange);
    this.gpu.enabled = this.settings.card;
    const onResult = (job: string, fuel: bigint): void => this.payment.record(job, fuel);
    this.taskTable = new TaskTable(identity, this.blobs, this.pool, this.gpu, onChange, onResult);
    this.worker = new WorkerConnection({
      identity, onChange, displayName, taskTable: this.taskTable, blobs: this.blobs, pool: this.pool, gpu: this.gpu, threads: () => this.settings.threads,
      claim: { mflops: 4000, memory: maxModuleMemory(), cores: this.settings.threads, os: "", engine: engine() },
      invitation: () => this.invitation,
      declinesWork: () => this.payment.stopReason !== "",
    });
    this.payment = new Payment(identity, {
      inPool: () => this.worker.poolName !== "",
      onChange: () => {
        this.worker.updateCredits();
        this.scheduleRender();
      },
    });
    this.bindControls();
    this.watchLifecycle();
    bindNameControls(() => this.publishName(), () => this.worker.reconnect("the display name has changed"));
    this.reconcile();
    setInterval(() => {
      if (document.hidden) return;
      this.render();
      void this.refreshRecord();
    }, 1000);
  }

  /** publishName sends the display name, which is part of the profile that begins each session. */
  private async publishName(): Promise<boolean> {
    if (!this.worker.started) return withWorkerLock(() => this.worker.sendProfile());
    const connected = this.worker.admitted !== undefined;
    this.worker.reconnect("the display name has changed");
    return connected;
  }

  private setWanted(wanted: boolean): void {
    this.wanted = wanted;
    sessionStorage.setItem("shardy wanted", wanted ? "yes" : "no");
    this.reconcile();
  }

  /**
   * reconcile starts or stops the worker according to the user's choice and the battery and network
   * state.
   */
  private reconcile(networkChanged = false): void {
    if (this.wanted && !this.conditions.pauseReason(this.settings)) void this.startWorker(networkChanged);
    else void this.stopWorker();
    this.scheduleRender();
  }

  private async startWorker(networkChanged: boolean): Promise<void> {
    if (this.releaseLock) {
      void this.gpu.selfTest();
      if (networkChanged) this.worker.reconnect("the network has changed");
      return void this.worker.start();
    }
    if (this.lockWait) return;
    this.lockWait = new AbortController();
    this.releaseLock = await acquireWorkerLock(this.lockWait.signal, () => {
      this.otherTabActive = true;
      this.scheduleRender();
    });
    this.lockWait = undefined;
    this.otherTabActive = false;
    this.reconcile(); // the user or the conditions may have changed meanwhile
  }

  private async stopWorker(): Promise<void> {
    this.lockWait?.abort();
    await this.worker.stop();
    if (this.worker.started) return;
    this.releaseLock?.();
    this.releaseLock = undefined;
  }

  /**
   * watchLifecycle stops the worker before the page is frozen or closed, while it can still return
   * its tasks, and restarts it afterwards.
   */
  private watchLifecycle(): void {
    const stopNow = () => this.worker.stopNow(), resume = () => this.reconcile();
    document.addEventListener("freeze", stopNow);
    document.addEventListener("resume", resume);
    addEventListener("pagehide", stopNow);
    addEventListener("pageshow", (e) => { if (e.persisted) resume(); });
    addEventListener("hashchange", () => { // opening a link in this tab does not reload the page
      this.invitation = takeInvitation();
      this.worker.changeInvitation();
      this.scheduleRender();
    });
    document.addEventListener("visibilitychange", () => this.scheduleRender());
  }

  private bindControls(): void {
    element("go").onclick = () => {
      if (!this.wanted) void navigator.storage?.persist?.(); // asks the browser not to evict the key
      this.setWanted(!this.wanted);
    };
    const { settings } = this, threads = element<HTMLSelectElement>("threads");
    threads.replaceChildren(...Array.from({ length: cores }, (_, i) => new Option(`${i + 1} of ${cores}`, String(i + 1), false, i + 1 === settings.threads)));
    const checkboxes = (["card", "battery", "data"] as const).map((name) => [name, element<HTMLInputElement>(name)] as const);
    for (const [name, checkbox] of checkboxes) checkbox.checked = settings[name];
    threads.onchange = element("options").onchange = () => {
      settings.threads = Number(threads.value);
      for (const [name, checkbox] of checkboxes) settings[name] = checkbox.checked;
      this.gpu.enabled = settings.card;
      saveSettings(settings);
      this.pool.resize(settings.threads);
      this.worker.updateCredits();
      this.reconcile();
    };
    element("save-receipts").onclick = async () => saveFile(`${this.identity.name.slice(0, 16)}.receipts`, await receipts.exportFile());
    element("new-key").onclick = async () => {
      if (!await this.payment.confirmKeyLoss()) return;
      const key = await generateKeyFile();
      saveFile("shardy-worker.key", new Blob([key]));
      await this.switchKey(key);
    };
    const file = element<HTMLInputElement>("key-file");
    file.onchange = async () => {
      try {
        const key = await file.files![0]!.slice(0, 1024).text();
        if (await this.payment.confirmKeyLoss()) await this.switchKey(key);
        else file.value = "";
      } catch (e) {
        file.value = "";
        setText("key-error", e instanceof Error ? e.message : String(e));
      }
    };
  }

  /** switchKey replaces the worker's identity and reloads the page. */
  private async switchKey(key: string): Promise<void> {
    await importKeyFile(key);
    this.worker.stopNow();
    location.reload();
  }

  /**
   * refreshRecord fetches this worker's record: every 3 s while results are being recorded,
   * otherwise every 10 s.
   */
  private async refreshRecord(): Promise<void> {
    const { recorded } = this.taskTable.counts, pause = recorded === this.lastRecordFetch.recorded ? 10_000 : 3000;
    if (!this.worker.admitted || Date.now() - this.lastRecordFetch.at < pause) return;
    this.lastRecordFetch = { recorded, at: Date.now() };
    this.record = await fetchRecord<WorkerRecord>(this.identity).catch(() => null) ?? this.record;
    this.scheduleRender();
  }

  /** scheduleRender renders at the next animation frame, so that many changes cause one render. */
  private scheduleRender(): void {
    if (this.renderPending || document.hidden) return;
    this.renderPending = true;
    requestAnimationFrame(() => {
      this.renderPending = false;
      this.render();
    });
  }

  private render(): void {
    for (const [name, known] of Object.entries(this.conditions.known)) {
      element(name).parentElement!.hidden = !known;
      element(`${name}-unknown`).hidden = known;
    }
    const { counts } = this.taskTable, held = [...this.taskTable.tasks.values()];
    this.renderStatus(held.length);
    setText("go", this.wanted ? "Stop" : "Start");
    element("go").classList.toggle("primary", !this.wanted);
    setText("proven", formatBenchmark(this.worker.admitted));
    setCount("recorded", counts.recorded);
    setCount("agreed", this.record?.agreed);
    setCount("contradicted", this.record?.contradicted);
    setCount("refused", this.record?.refused ?? counts.refused);
    setCount("late", counts.late + counts.failed);
    showTasks(held);
    showContribution(this.record?.contribution);
    setText("computing", describeGPU(this.gpu));
    setText("key", this.identity.name);
    void receipts.count().then((n) => setCount("receipts", n));
  }

  private renderStatus(held: number): void {
    const s = this.worker.status, pauseReason = this.conditions.pauseReason(this.settings);
    if (s.phase === "refused") return showStatus("dead", "Refused", `The orchestrator refused this worker: ${s.detail}`);
    if (s.phase === "leaving") return showStatus("running", "Stopping", "Finishing the running tasks, for at most 10 s.");
    if (!this.wanted) return showStatus("quiet", "Off", `${this.invitation ? "You are invited to a pool. " : ""}Nothing runs until you press Start.`);
    if (pauseReason) return showStatus("waiting", "Paused", `${pauseReason} The worker resumes automatically when that changes.`);
    if (this.otherTabActive) return showStatus("waiting", "Waiting", "Another tab of this browser is already the worker. This tab takes over when that one stops.");
    if (!navigator.onLine) return showStatus("mismatch", "Offline", "This browser is offline. Tasks that it already has keep running.");
    const member = this.worker.poolName && ` It is a member of pool ${this.worker.poolName}.`;
    switch (s.phase) {
      case "testing": return showStatus("running", "Benchmarking", s.detail);
      case "drained": return showStatus("mismatch", "Drained", `The orchestrator assigns no new tasks to this worker: ${s.detail}`);
      case "retrying": return showStatus("mismatch", "Disconnected", `${s.detail}. Retrying in ${formatDuration(s.at - Date.now())}.`);
      case "admitted":
        if (this.payment.stopReason) return showStatus("waiting", "Paused", this.payment.stopReason);
        if (held) return showStatus("verified", "Working", `This worker has ${held} ${held === 1 ? "task" : "tasks"}.${member} You can use other tabs, but keep this one open.`);
        return showStatus("waiting", "Ready", `There is no work for this worker at the moment.${member}`);
    }
    showStatus("waiting", "Connecting", "Connecting to the orchestrator.");
  }
}

async function main(): Promise<void> {
  const reason = await unsupportedReason();
  if (reason) return showStatus("dead", "Unsupported", reason);
  const page = new Page(await loadIdentity());
  element<HTMLButtonElement>("go").disabled = false;
  element("details").hidden = false;
  void page;
}

main().catch((e) => showStatus("dead", "Failed", String(e)));
