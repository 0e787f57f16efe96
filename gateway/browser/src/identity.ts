// The worker's key. In the browser it lies where scripts may use it and cannot read it; who wants a copy has to make a
// key for that, because this is decided when a key is made.
import { hex } from "./signed";
import { withStore } from "./store";
import type { Bytes } from "./wire";

const ed25519 = "Ed25519";

/** Identity signs as one worker. */
export class Identity {
  constructor(readonly publicKey: Bytes, private readonly key: CryptoKey) {}

  get name(): string {
    return hex(this.publicKey);
  }

  async sign(text: Bytes): Promise<Bytes> {
    return new Uint8Array(await crypto.subtle.sign(ed25519, this.key, text));
  }
}

/** verify checks a signature by an orchestrator's key. */
export async function verify(key: Bytes, signature: Bytes, text: Bytes): Promise<boolean> {
  try {
    return await crypto.subtle.verify(ed25519, await crypto.subtle.importKey("raw", key, ed25519, false, ["verify"]), signature, text);
  } catch {
    return false; // no point of the curve, or no signature
  }
}

/** able tells whether this browser has such keys. */
export async function supportsEd25519(): Promise<boolean> {
  try {
    await crypto.subtle.generateKey(ed25519, false, ["sign", "verify"]);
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

/** load returns the identity of this browser, and makes it when there is none. */
export async function loadIdentity(): Promise<Identity> {
  const stored: StoredKey | undefined = await withStore("identity", "readonly", (s) => s.get("worker"));
  if (stored) return new Identity(stored.publicKey, stored.key);
  return storeKey(await crypto.subtle.generateKey(ed25519, false, ["sign", "verify"]) as CryptoKeyPair);
}

// What PKCS #8 has before the 32 bytes of an ed25519 seed: RFC 8410.
const pkcs8Prefix = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/** draw makes the content of a key file: the seed in hex, as `shardy worker --key-file` has it. */
export async function generateKeyFile(): Promise<string> {
  const pair = await crypto.subtle.generateKey(ed25519, true, ["sign", "verify"]) as CryptoKeyPair;
  return hex(new Uint8Array(await crypto.subtle.exportKey("pkcs8", pair.privateKey)).subarray(-32)) + "\n";
}

/** adopt makes the key of a file this browser's identity. From then on it cannot be read here either. */
export async function importKeyFile(file: string): Promise<Identity> {
  const text = file.trim();
  if (!/^[0-9a-f]{64}$/i.test(text)) throw new Error("This is no key file: it has one line of 64 hexadecimal digits.");
  const seed = text.match(/../g)!.map((x) => parseInt(x, 16));
  const pkcs8 = new Uint8Array([...pkcs8Prefix, ...seed]);
  const readable = await crypto.subtle.exportKey("jwk", await crypto.subtle.importKey("pkcs8", pkcs8, ed25519, true, ["sign"]));
  const publicKey = await crypto.subtle.importKey("jwk", { kty: "OKP", crv: "Ed25519", x: readable.x! }, ed25519, true, ["verify"]);
  return storeKey({ publicKey, privateKey: await crypto.subtle.importKey("pkcs8", pkcs8, ed25519, false, ["sign"]) });
}
