// What a browser needs for this, and what to do where it is missing.
import { supportsEd25519 as hasKeys } from "./identity";

// The smallest module with a SIMD instruction.
const simdProbe = new Uint8Array([0, 97, 115, 109, 1, 0, 0, 0, 1, 5, 1, 96, 0, 1, 123, 3, 2, 1, 0, 10, 10, 1, 8, 0, 65, 0, 253, 15, 253, 98, 11]);

/** missing says why this page cannot work here; nothing, when it can. */
export async function unsupportedReason(): Promise<string | undefined> {
  if (!isSecureContext || !crypto.subtle) {
    return `This page came without TLS, and then a browser has no keys to sign with. Open https://${location.host}${location.pathname} instead; ` +
      "if nothing answers there, ask the operator for TLS (--tls-cert, or a proxy that speaks it). On the orchestrator's own machine, " +
      `http://127.0.0.1:${location.port || "80"}${location.pathname} works without.`;
  }
  if (typeof WebAssembly !== "object" || !WebAssembly.validate(simdProbe)) {
    return "This browser has no WebAssembly with SIMD, or it is switched off. Current versions of Chrome, Edge, Firefox and Safari have it.";
  }
  if (!("locks" in navigator) || !await hasKeys()) {
    return "This browser cannot sign with Ed25519. Chrome and Edge can from version 137, Firefox from 129, Safari from 17.";
  }
  return undefined;
}
