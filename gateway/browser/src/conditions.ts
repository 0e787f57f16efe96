// The user's settings, the conditions under which the worker pauses, and the lock that allows one
// worker per browser.

/**
 * Settings are the user's choices. They are stored as JSON, so the field names must not change.
 * card enables the GPU; battery and data allow work on battery power and in data-saving mode.
 */
export interface Settings { threads: number; card: boolean; battery: boolean; data: boolean }

export const cores = navigator.hardwareConcurrency || 2;

const settingsKey = "shardy wishes";

/** loadSettings returns the stored settings. By default the worker uses half of the CPU cores. */
export function loadSettings(): Settings {
  let stored: Partial<Record<keyof Settings, unknown>> = {};
  try {
    stored = Object(JSON.parse(localStorage.getItem(settingsKey) ?? "{}"));
  } catch {
    // The stored value is unreadable. Use the defaults.
  }
  const threads = Math.trunc(Number(stored.threads)) || cores >> 1;
  return { threads: Math.min(Math.max(1, threads), cores), card: stored.card !== false, battery: stored.battery === true, data: stored.data === true };
}

export const saveSettings = (settings: Settings): void => localStorage.setItem(settingsKey, JSON.stringify(settings));

interface Battery extends EventTarget { charging: boolean }
interface Connection extends EventTarget { saveData?: boolean; type?: string }
type ExtendedNavigator = Navigator & { getBattery?: () => Promise<Battery>; connection?: Connection; deviceMemory?: number };

const browser = navigator as ExtendedNavigator;

/**
 * Conditions reports why the worker should pause, as far as the browser exposes battery and network
 * state.
 */
export class Conditions {
  private battery?: Battery;

  /**
   * onChange is called when the battery or network state changes. Its argument is true if the
   * machine changed networks.
   */
  constructor(onChange: (networkChanged: boolean) => void) {
    browser.getBattery?.().then((b) => {
      this.battery = b;
      b.addEventListener("chargingchange", () => onChange(false));
      onChange(false);
    }, () => {}); // the battery state is not available
    const c = browser.connection;
    let type = c?.type;
    // also fires when a bandwidth estimate changes
    c?.addEventListener("change", () => onChange(type !== (type = c.type)));
    addEventListener("online", () => onChange(true));
  }

  /** known says which conditions the browser reveals. The worker cannot pause for the others. */
  get known(): { battery: boolean; data: boolean } {
    return { battery: this.battery !== undefined, data: browser.connection?.saveData !== undefined };
  }

  pauseReason(settings: Settings): string | undefined {
    if (!settings.battery && this.battery?.charging === false) return "This device is on battery power.";
    if (!settings.data && browser.connection?.saveData) return "This browser is in data-saving mode.";
    return undefined;
  }
}

/** maxModuleMemory returns the largest module memory that this worker offers, in bytes. */
export const maxModuleMemory = (): number => ((browser.deviceMemory ?? 8) >= 4 ? 512 : 256) << 20;

/** engine returns the name of the browser's WebAssembly engine, without revealing a version. */
export function engine(): string {
  const name = /Firefox|Edg|Chrome|Safari/.exec(navigator.userAgent)?.[0] ?? "";
  return { Firefox: "spidermonkey", Edg: "v8", Chrome: "v8", Safari: "javascriptcore" }[name] ?? "webassembly";
}

/**
 * acquireWorkerLock waits until no other tab of this browser is a worker for this orchestrator. It
 * calls onWait if it has to wait. It returns a function that releases the lock, or undefined if the
 * signal was aborted first.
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

/** withWorkerLock returns the result of use, or false at once if a tab of this browser is the worker. */
export const withWorkerLock = async (use: () => Promise<boolean>): Promise<boolean> =>
  navigator.locks.request("shardy worker", { ifAvailable: true }, async (lock) => lock !== null && use());
