// The name under which this worker appears on the public leaderboard. There is none until the user chooses one.
import { element, setText } from "./view";

const storageKey = "shardy display name";
const maxLength = 32;

export const displayName = (): string => localStorage.getItem(storageKey) ?? "";

/** nameError applies the rule of the Go package safetext, so that the orchestrator need not refuse the worker. */
function nameError(name: string): string {
  if ([...name].length > maxLength) return `A name has at most ${maxLength} characters.`;
  const invalid = /[^\p{L}\p{M}\p{N}\p{P}\p{S} \u3000]|(?!\p{VS})\p{DI}|\u2800|^\p{M}|\p{M}{5}/u;
  const withoutJoiners = name.replace(/([^\p{ASCII}\u3000])[\u200c\u200d]/gu, "$1");
  return invalid.test(withoutJoiners) ? "A name cannot contain control or invisible characters." : "";
}

/**
 * bindNameControls lets the user choose and withdraw the name. publish tells the orchestrator, and reports whether it
 * could. reconnect is called when another tab has changed the name.
 */
export function bindNameControls(publish: () => Promise<boolean>, reconnect: () => void): void {
  const input = element<HTMLInputElement>("display-name");
  const save = async (name: string) => {
    const error = nameError(name);
    setText("name-status", error || "Saving.");
    if (error) return;
    localStorage.setItem(storageKey, name);
    input.value = name;
    const done = name ? "The name is saved." : "The name is withdrawn.";
    setText("name-status", await publish() ? done : "The change takes effect when the worker next connects.");
  };
  input.value = displayName();
  element("name-form").onsubmit = (e) => {
    e.preventDefault();
    void save(input.value.trim());
  };
  element("withdraw-name").onclick = () => void save("");
  addEventListener("storage", (e) => {
    if (e.key !== storageKey) return;
    input.value = displayName();
    reconnect();
  });
}

/** Contribution is this worker's verified work, as the leaderboard counts it. */
export interface Contribution { rank: number; tag: string; verified_results: number }

export function showContribution(c: Contribution | undefined): void {
  if (!c) return;
  const rank = c.rank ? ` Rank: ${c.rank}.` : "";
  setText("contribution", `Verified results: ${c.verified_results.toLocaleString("en")}.${rank} Tag: ${c.tag}.`);
}
