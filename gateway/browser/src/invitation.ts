// The invitation to a pool. A link carries it in the URL's fragment, which a browser sends to no server.

const storageKey = "shardy invitation";

/**
 * takeInvitation returns the invitation of this tab, or "". It moves one from the URL to the tab's
 * session storage, so that it survives a reload but does not stay in the address bar.
 */
export function takeInvitation(): string {
  const given = new URLSearchParams(location.hash.slice(1)).get("invitation");
  if (given !== null) {
    // The orchestrator refuses a damaged invitation. Ignoring it would start a worker without a pool.
    sessionStorage.setItem(storageKey, given.slice(0, 200).replace(/[^ -~]/g, "?") || "?");
    history.replaceState(null, "", location.pathname + location.search);
  }
  return sessionStorage.getItem(storageKey) ?? "";
}
