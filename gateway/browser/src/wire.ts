// A minimal protobuf codec for the worker protocol. It handles varints and length-delimited fields.
// A field with an unexpected wire type is ignored like an unknown field, as in other protobuf
// libraries.

/** Malformed is thrown for bytes that are not a valid protocol message. */
export class Malformed extends Error {}

/** Bytes is a byte array backed by an ArrayBuffer, not by a SharedArrayBuffer. */
export type Bytes = Uint8Array<ArrayBuffer>;

/** Field is a field number and the value to encode. An undefined value omits the field. */
export type Field = [number: number, value: number | bigint | string | Bytes | undefined];

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export const utf8 = (text: string): Bytes => encoder.encode(text);

/** join concatenates byte arrays. */
export function join(...parts: Bytes[]): Bytes {
  const all = new Uint8Array(parts.reduce((n, p) => n + p.length, 0));
  let offset = 0;
  for (const p of parts) {
    all.set(p, offset);
    offset += p.length;
  }
  return all;
}

export function varint(value: number | bigint): Bytes {
  const out: number[] = [];
  let n = BigInt.asUintN(64, BigInt(value));
  for (; n > 127n; n >>= 7n) out.push(Number(n & 127n) | 128);
  return new Uint8Array([...out, Number(n)]);
}

export function encode(...fields: Field[]): Bytes {
  const parts: Bytes[] = [];
  for (const [field, value] of fields) {
    if (value === undefined) continue;
    if (typeof value === "number" || typeof value === "bigint") {
      parts.push(varint(field << 3), varint(value));
      continue;
    }
    const bytes = typeof value === "string" ? utf8(value) : value;
    parts.push(varint((field << 3) | 2), varint(bytes.length), bytes);
  }
  return join(...parts);
}

/** Reader reads varints and byte ranges from a buffer. */
class Reader {
  offset = 0;
  constructor(private readonly bytes: Bytes) {}

  get more(): boolean {
    return this.offset < this.bytes.length;
  }

  varint(): bigint {
    for (let n = 0n, shift = 0n; shift < 70n; shift += 7n) {
      const b = this.bytes[this.offset++];
      if (b === undefined) throw new Malformed("truncated varint");
      n |= BigInt(b & 127) << shift;
      if (b > 127) continue;
      if (n >> 64n) break;
      return n;
    }
    throw new Malformed("varint exceeds 64 bits");
  }

  read(size: bigint): Bytes {
    if (size > BigInt(this.bytes.length - this.offset)) throw new Malformed("truncated field");
    return this.bytes.subarray(this.offset, (this.offset += Number(size)));
  }
}

/** Message is a decoded message. A missing field reads as zero or empty. */
export class Message {
  private readonly fields = new Map<number, (bigint | Bytes)[]>();
  /**
   * last is the number of the last field. In a message that consists of one `oneof`, it identifies
   * the kind.
   */
  readonly last: number = 0;

  constructor(bytes: Bytes) {
    const r = new Reader(bytes);
    while (r.more) {
      const tag = r.varint(), field = Number(tag >> 3n);
      if (field < 1 || field >= 1 << 29) throw new Malformed(`invalid field number ${field}`);
      let value: bigint | Bytes;
      switch (Number(tag & 7n)) {
        case 0: value = r.varint(); break;
        case 1: r.read(8n); continue;
        case 2: value = r.read(r.varint()); break;
        case 5: r.read(4n); continue;
        default: throw new Malformed(`unsupported wire type ${tag & 7n}`);
      }
      const all = this.fields.get(field);
      if (all) all.push(value);
      else this.fields.set(field, [value]);
      this.last = field;
    }
  }

  private all<T>(field: number, is: (v: bigint | Bytes) => v is bigint & T | Bytes & T): T[] {
    return (this.fields.get(field) ?? []).filter(is) as T[];
  }

  uint64(field: number): bigint {
    return this.all<bigint>(field, isNumber).at(-1) ?? 0n;
  }

  /** uint32 reads a 32-bit field. Like other protobuf libraries, it discards the higher bits. */
  uint32(field: number): number {
    return Number(BigInt.asUintN(32, this.uint64(field)));
  }

  /** size reads a 64-bit field, such as a size, whose value must fit into a JavaScript number. */
  size(field: number): number {
    const n = this.uint64(field);
    if (n > BigInt(Number.MAX_SAFE_INTEGER)) throw new Malformed(`field ${field} is too large`);
    return Number(n);
  }

  /** repeated reads a repeated varint field, packed or not. */
  repeated(field: number): bigint[] {
    return (this.fields.get(field) ?? []).flatMap((v) => {
      if (typeof v === "bigint") return [v];
      const out: bigint[] = [];
      for (const r = new Reader(v); r.more;) out.push(r.varint());
      return out;
    });
  }

  /** bytes reads a bytes field. If size is given, the field must have exactly that length. */
  bytes(field: number, size?: number): Bytes {
    const b = this.all<Bytes>(field, isBytes).at(-1) ?? new Uint8Array();
    if (size !== undefined && b.length !== size) throw new Malformed(`field ${field} has ${b.length} bytes, want ${size}`);
    return b;
  }

  text(field: number): string {
    return decodeText(field, this.bytes(field));
  }

  texts(field: number): string[] {
    return this.all<Bytes>(field, isBytes).map((b) => decodeText(field, b));
  }

  message(field: number): Message {
    return new Message(join(...this.all<Bytes>(field, isBytes))); // protobuf merges repeated occurrences
  }

  messages(field: number): Message[] {
    return this.all<Bytes>(field, isBytes).map((b) => new Message(b));
  }
}

function decodeText(field: number, data: Bytes): string {
  try {
    return decoder.decode(data);
  } catch {
    throw new Malformed(`field ${field} is not valid UTF-8`);
  }
}

const isNumber = (v: bigint | Bytes): v is bigint => typeof v === "bigint";
const isBytes = (v: bigint | Bytes): v is Bytes => typeof v !== "bigint";
