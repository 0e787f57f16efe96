// The request for the worker's own record. gateway/ownrecord describes its encryption.
import type { Identity } from "./identity";
import { hex, sealedRecordTag } from "./signed";
import { join } from "./wire";

const curve = { name: "ECDH", namedCurve: "P-256" };
const publicKeyBytes = 65, nonceBytes = 12;

/** fetchRecord returns the worker's record, or null if the orchestrator has none. */
export async function fetchRecord<T>(identity: Identity): Promise<T | null> {
  const { subtle } = crypto;
  const own = await subtle.generateKey(curve, false, ["deriveBits"]);
  const recipient = new Uint8Array(await subtle.exportKey("raw", own.publicKey));
  const signature = await identity.sign(join(sealedRecordTag(), recipient));
  const response = await fetch(`/join/record?key=${identity.name}&for=${hex(recipient)}&signature=${hex(signature)}`);
  if (!response.ok) throw new Error(`HTTP status ${response.status}`);
  const answer = await response.arrayBuffer();
  const sender = await subtle.importKey("raw", answer.slice(0, publicKeyBytes), curve, false, []);
  const secret = await subtle.deriveBits({ name: "ECDH", public: sender }, own.privateKey, 256);
  const material = await subtle.importKey("raw", secret, "HKDF", false, ["deriveKey"]);
  const derivation = { name: "HKDF", hash: "SHA-256", salt: new Uint8Array(), info: sealedRecordTag() };
  const key = await subtle.deriveKey(derivation, material, { name: "AES-GCM", length: 256 }, false, ["decrypt"]);
  const iv = answer.slice(publicKeyBytes, publicKeyBytes + nonceBytes);
  const text = await subtle.decrypt({ name: "AES-GCM", iv }, key, answer.slice(publicKeyBytes + nonceBytes));
  return JSON.parse(new TextDecoder().decode(text));
}
