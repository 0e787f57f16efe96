// Feature detection: the browser features that the worker needs, and the remedy when one is
// missing.
import { supportsEd25519 as hasKeys } from "./identity";

// simdProbe is the smallest module that contains a SIMD instruction.
const simdProbe = new Uint8Array([0, 97, 115, 109, 1, 0, 0, 0, 1, 5, 1, 96, 0, 1, 123, 3, 2, 1, 0, 10, 10, 1, 8, 0, 65, 0, 253, 15, 253, 98, 11]);

/**
 * unsupportedReason returns the reason why the worker cannot run in this browser, or undefined if
 * it can.
 */
export async function unsupportedReason(): Promise<string | undefined> {
  if (!isSecureContext || !crypto.subtle) {
    return `This page was loaded without TLS, so the browser does not let it sign results. Open https://${location.host}${location.pathname} instead. ` +
      "If that fails, ask the operator to enable TLS (--tls-cert, or a TLS proxy). On the orchestrator's own machine, " +
      `http://127.0.0.1:${location.port || "80"}${location.pathname} works without TLS.`;
  }
  if (typeof WebAssembly !== "object" || !WebAssembly.validate(simdProbe)) {
    return "This browser does not support WebAssembly SIMD, or it is disabled. Use a current version of Chrome, Edge, Firefox or Safari.";
  }
  if (!("locks" in navigator) || !await hasKeys()) {
    return "This browser cannot create and store Ed25519 keys. Use Chrome or Edge 137, Firefox 136, Safari 17, or a later version.";
  }
  return undefined;
}
