// Rendering of the page. Strings from other parties are only ever inserted as text, never as HTML.
import type { GPUBackend } from "./gpubackend";
import type { Task } from "./tasktable";
import type { Admitted } from "./protocol";
import { hex } from "./signed";

export const element = <T extends HTMLElement = HTMLElement>(id: string): T => document.getElementById(id) as T;

/**
 * sanitize replaces control and formatting characters, such as changes of direction, and limits the
 * length. It keeps the joiners that some scripts and emoji need.
 */
const sanitize = (text: string): string => text.replace(/(?![\u200c\u200d])[\p{Cc}\p{Cf}]/gu, " ").slice(0, 400);

export function setText(id: string, value: string | number): void {
  const e = element(id), content = sanitize(String(value));
  if (e.textContent !== content) e.textContent = content;
}

export type Tone = "verified" | "running" | "waiting" | "mismatch" | "dead" | "quiet";

/** showStatus shows the worker's state and an explanation. */
export function showStatus(tone: Tone, name: string, detail: string): void {
  element("state").className = `verdict ${tone}`;
  element("state-name").className = `badge ${tone}`;
  setText("state-name", name);
  setText("state-why", detail);
}

const numberFormat = new Intl.NumberFormat("en");

export function setCount(id: string, value: number | undefined): void {
  setText(id, value === undefined ? "–" : numberFormat.format(value));
  element(id).classList.toggle("zero", !value);
}

export const formatDuration = (ms: number): string => {
  const s = Math.max(0, Math.round(ms / 1000));
  return s < 120 ? `${s} s` : s < 7200 ? `${Math.round(s / 60)} min` : `${Math.round(s / 3600)} h`;
};

export const formatBenchmark = (a: Admitted | undefined): string =>
  a ? `Tier ${a.tier}, ${(a.mflops / 1000).toFixed(1)} GFLOPS, ${a.memory >> 20} MiB${a.gpuMops ? `, GPU ${(a.gpuMops / 1000).toFixed(a.gpuMops < 10_000 ? 1 : 0)} GOPS` : ""}` : "not run yet";

/** describeGPU returns a sentence that says whether kernels run on the GPU or the CPU, and why. */
export function describeGPU({ state, failureReason, enabled, kernelsRun, benchmarkPassed }: GPUBackend): string {
  if (!enabled) return "The GPU is disabled. Kernels run on the CPU.";
  if (state === "ok" && benchmarkPassed === false) return "The GPU did not pass the orchestrator's benchmark in time. Kernels run on the CPU.";
  switch (state) {
    case "unknown": return "The GPU is tested when the worker starts.";
    case "testing": return "Testing the GPU by comparing its results with the CPU's.";
    case "ok": return `Kernels run on the GPU: ${numberFormat.format(kernelsRun)} so far.`;
    case "missing": return "No GPU is available in this browser. Kernels run on the CPU.";
    case "wrong": return "The GPU gave wrong results in its test. Kernels run on the CPU.";
    case "failing": return `Kernels run on the CPU because the GPU failed: ${failureReason}`;
  }
}

const stateBadges = { waiting: ["waiting", "Queued"], running: ["running", "Running"], returned: ["quiet", "Result sent"] } as const;

/** showTasks lists the worker's first 64 tasks. */
export function showTasks(all: Task[]): void {
  const rows = all.slice(0, 64).map((t) => {
    const row = document.createElement("tr");
    const cell = (label: string, value: string, kind = "", tag = "") => {
      const td = row.insertCell();
      td.dataset.label = label;
      td.className = kind;
      const e = tag ? td.appendChild(document.createElement("span")) : td;
      if (tag) e.className = tag;
      e.textContent = sanitize(value);
    };
    cell("Work", t.assign.title || t.assign.job, t.assign.title ? "title" : "mono");
    cell("Module", hex(t.assign.module).slice(0, 16), "mono");
    const [tone, word] = stateBadges[t.state];
    cell("State", t.gpu && t.state === "running" ? "Running on GPU" : word, "", `badge ${tone}`);
    cell("Age", formatDuration(Date.now() - t.since), "num");
    return row;
  });
  element("tasks").replaceChildren(...rows);
  element("now").hidden = rows.length === 0;
}

/** saveFile offers a file to the user as a download. */
export function saveFile(name: string, content: Blob): void {
  const a = document.createElement("a");
  a.href = URL.createObjectURL(content);
  a.download = name;
  a.click();
  setTimeout(() => URL.revokeObjectURL(a.href), 60_000);
}
