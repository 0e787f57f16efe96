// What the visitor sees. What others wrote only ever becomes text.
import type { GPUBackend } from "./card";
import type { Task } from "./desk";
import type { Admitted } from "./protocol";
import { hex } from "./signed";

export const element = <T extends HTMLElement = HTMLElement>(id: string): T => document.getElementById(id) as T;

/** plain takes out what would steer a line of text: control characters and changes of direction. */
const sanitize = (setText: string): string => setText.replace(/[\p{Cc}\p{Cf}]/gu, " ").slice(0, 400);

export function setText(id: string, value: string | number): void {
  const e = element(id), content = sanitize(String(value));
  if (e.textContent !== content) e.textContent = content;
}

export type Tone = "verified" | "running" | "waiting" | "mismatch" | "dead" | "quiet";

/** say shows what the worker does, and why. */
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
  a ? `Tier ${a.tier}, ${(a.mflops / 1000).toFixed(1)} GFLOPS, ${a.memory >> 20} MiB${a.gpuMops ? `, graphics card ${(a.gpuMops / 1000).toFixed(a.gpuMops < 10_000 ? 1 : 0)} GOPS` : ""}` : "Nothing yet";

/** computing says who computes kernels here. */
export function describeGPU({ state, failureReason, enabled, kernelsRun, benchmarkPassed }: GPUBackend): string {
  if (!enabled) return "The processor computes kernels, too.";
  if (state === "sound" && benchmarkPassed === false) return "The orchestrator got no right answer of it in time, so the processor computes kernels.";
  switch (state) {
    case "unknown": return "It is looked at when this worker starts.";
    case "tested": return "It computes samples, which the processor checks.";
    case "sound": return `It computes kernels: ${numberFormat.format(kernelsRun)} until now.`;
    case "missing": return "This browser offers none: the processor computes kernels.";
    case "wrong": return "It computes otherwise than the standard says, so the processor computes kernels.";
    case "failing": return `It fails, so the processor computes kernels: ${failureReason}`;
  }
}

const stateBadges = { waiting: ["waiting", "Waits"], running: ["running", "Computes"], returned: ["quiet", "Returned"] } as const;

/** tasks lists what this worker has. */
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
    cell("Job", t.assign.job, "mono");
    cell("Module", hex(t.assign.module).slice(0, 16), "mono");
    const [tone, word] = stateBadges[t.state];
    cell("State", t.gpu && t.state === "running" ? "On the card" : word, "", `badge ${tone}`);
    cell("For", formatDuration(Date.now() - t.since), "num");
    return row;
  });
  element("tasks").replaceChildren(...rows);
  element("now").hidden = rows.length === 0;
}

/** save gives the visitor a file. */
export function saveFile(name: string, content: Blob): void {
  const a = document.createElement("a");
  a.href = URL.createObjectURL(content);
  a.download = name;
  a.click();
  setTimeout(() => URL.revokeObjectURL(a.href), 60_000);
}
