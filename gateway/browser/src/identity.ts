// The worker's key. The browser stores it as non-extractable: scripts can sign with it but cannot
// read it. Extractability is fixed when a key is created, so a user who wants a backup must create
// a new key.
import { hex } from "./signed";
import { withStore } from "./store";
import type { Bytes } from "./wire";

const ed25519 = "Ed25519";

/** Identity signs messages with one worker's key. */
export class Identity {
  constructor(readonly publicKey: Bytes, private readonly key: CryptoKey) {}

  get name(): string {
    return hex(this.publicKey);
  }

  async sign(text: Bytes): Promise<Bytes> {
    return new Uint8Array(await crypto.subtle.sign(ed25519, this.key, text));
  }
}

/** verify reports whether signature is a valid signature of text by an orchestrator's key. */
export async function verify(key: Bytes, signature: Bytes, text: Bytes): Promise<boolean> {
  try {
    return await crypto.subtle.verify(ed25519, await crypto.subtle.importKey("raw", key, ed25519, false, ["verify"]), signature, text);
  } catch {
    return false; // the key or the signature is malformed
  }
}

/**
 * supportsEd25519 reports whether this browser can generate Ed25519 keys and store them. IndexedDB
 * holds a structured clone, and Firefox 129 to 135 cannot read the clone of such a key back.
 */
export async function supportsEd25519(): Promise<boolean> {
  try {
    structuredClone(await crypto.subtle.generateKey(ed25519, false, ["sign", "verify"]));
    return true;
  } catch {
    return false;
  }
}

interface StoredKey { publicKey: Bytes; key: CryptoKey }

async function storeKey(pair: CryptoKeyPair): Promise<Identity> {
  const stored: StoredKey = { publicKey: new Uint8Array(await crypto.subtle.exportKey("raw", pair.publicKey)), key: pair.privateKey };
  await withStore("identity", "readwrite", (s) => s.put(stored, "worker"));
  return new Identity(stored.publicKey, stored.key);
}

/** loadIdentity returns this browser's identity, and creates it if there is none. */
export async function loadIdentity(): Promise<Identity> {
  const stored: StoredKey | undefined = await withStore("identity", "readonly", (s) => s.get("worker"));
  if (stored) return new Identity(stored.publicKey, stored.key);
  return storeKey(await crypto.subtle.generateKey(ed25519, false, ["sign", "verify"]) as CryptoKeyPair);
}

// pkcs8Prefix precedes the 32 bytes of an Ed25519 seed in PKCS #8 (RFC 8410).
const pkcs8Prefix = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/**
 * generateKeyFile returns the content of a new key file: the seed in hex, as `shardy worker
 * --key-file` expects it.
 */
export async function generateKeyFile(): Promise<string> {
  const pair = await crypto.subtle.generateKey(ed25519, true, ["sign", "verify"]) as CryptoKeyPair;
  return hex(new Uint8Array(await crypto.subtle.exportKey("pkcs8", pair.privateKey)).subarray(-32)) + "\n";
}

/**
 * importKeyFile makes the key in a key file this browser's identity. The stored copy is
 * non-extractable.
 */
export async function importKeyFile(file: string): Promise<Identity> {
  const text = file.trim();
  if (!/^[0-9a-f]{64}$/i.test(text)) throw new Error("This is not a key file. A key file contains one line of 64 hexadecimal digits.");
  const seed = text.match(/../g)!.map((x) => parseInt(x, 16));
  const pkcs8 = new Uint8Array([...pkcs8Prefix, ...seed]);
  const readable = await crypto.subtle.exportKey("jwk", await crypto.subtle.importKey("pkcs8", pkcs8, ed25519, true, ["sign"]));
  const publicKey = await crypto.subtle.importKey("jwk", { kty: "OKP", crv: "Ed25519", x: readable.x! }, ed25519, true, ["verify"]);
  return storeKey({ publicKey, privateKey: await crypto.subtle.importKey("pkcs8", pkcs8, ed25519, false, ["sign"]) });
}
