// When a browser had better not compute, and whether another of its pages does.

/** Wishes are what the visitor allows. */
export interface Settings { threads: number; card: boolean; battery: boolean; data: boolean }

export const cores = navigator.hardwareConcurrency || 2;

const settingsKey = "shardy wishes";

/** allowed is what the visitor has allowed: half of the cores, unless another number was chosen. */
export function loadSettings(): Settings {
  let stored: Partial<Record<keyof Settings, unknown>> = {};
  try {
    stored = Object(JSON.parse(localStorage.getItem(settingsKey) ?? "{}"));
  } catch {
    // somebody else has written there
  }
  const threads = Math.trunc(Number(stored.threads)) || cores >> 1;
  return { threads: Math.min(Math.max(1, threads), cores), card: stored.card !== false, battery: stored.battery === true, data: stored.data === true };
}

export const saveSettings = (settings: Settings): void => localStorage.setItem(settingsKey, JSON.stringify(settings));

interface Battery extends EventTarget { charging: boolean }
interface Connection extends EventTarget { saveData?: boolean; type?: string }
type ExtendedNavigator = Navigator & { getBattery?: () => Promise<Battery>; connection?: Connection; deviceMemory?: number };

const browser = navigator as ExtendedNavigator;

/** Conditions tell why this browser is to rest, as far as it says so itself. */
export class Conditions {
  private battery?: Battery;

  /** changed hears that a reason has come or gone, and whether this machine has moved to another network. */
  constructor(onChange: (networkChanged: boolean) => void) {
    browser.getBattery?.().then((b) => {
      this.battery = b;
      b.addEventListener("chargingchange", () => onChange(false));
      onChange(false);
    }, () => {}); // it does not tell
    const c = browser.connection;
    let type = c?.type;
    c?.addEventListener("change", () => onChange(type !== (type = c.type))); // also called when an estimate changes
    addEventListener("online", () => onChange(true));
  }

  pauseReason(settings: Settings): string | undefined {
    if (!settings.battery && this.battery?.charging === false) return "This machine runs on its battery.";
    if (!settings.data && browser.connection?.saveData) return "This browser saves data.";
    return undefined;
  }
}

/** memory is the largest module that this machine is offered for, in bytes. */
export const maxModuleMemory = (): number => ((browser.deviceMemory ?? 8) >= 4 ? 512 : 256) << 20;

/** engine is the family of this browser, and no more. */
export function engine(): string {
  const name = /Firefox|Edg|Chrome|Safari/.exec(navigator.userAgent)?.[0] ?? "";
  return { Firefox: "spidermonkey", Edg: "v8", Chrome: "v8", Safari: "javascriptcore" }[name] ?? "webassembly";
}

/**
 * alone waits until no other page of this browser works for this orchestrator; meanwhile it calls others. It returns how to
 * make room again, or nothing when the signal came first.
 */
export async function acquireWorkerLock(signal: AbortSignal, onWait: () => void): Promise<(() => void) | undefined> {
  const lock = (options: LockOptions) => new Promise<(() => void) | undefined>((resolve, reject) => {
    navigator.locks.request("shardy worker", options, (l) => l ? new Promise<void>((release) => resolve(release)) : resolve(undefined)).catch(reject);
  });
  const release = await lock({ ifAvailable: true });
  if (release) return release;
  onWait();
  return lock({ signal }).catch(() => undefined);
}
