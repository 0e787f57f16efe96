// A complete worker for Node: npm install ws && node worker.mjs http://127.0.0.1:7420 worker.pem
// docs/reference/worker-protocol.md explains every step. The field numbers come from
// proto/shardy/worker/v1/worker.proto.
import { createHash, createPrivateKey, createPublicKey, generateKeyPairSync, sign } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { arch, platform } from "node:os";
import { isMainThread, parentPort, Worker } from "node:worker_threads";
import WebSocket from "ws";

const [server = "http://127.0.0.1:7420", keyFile = "worker.pem"] = process.argv.slice(2);
const [OK, TRAP, OUT_OF_FUEL, BAD_OUTPUT] = [1, 2, 3, 4];
const sha256 = (bytes) => createHash("sha256").update(bytes).digest();

if (isMainThread) main();
else parentPort.on("message", (task) => load(task).then((module) => task.input ? run(module, task) : {})
  .catch((e) => ({ failure: String(e) })).then((done) => parentPort.postMessage(done)));

// Modules run on a separate thread, so that the main thread can answer pings meanwhile.

const modules = {};
async function load({ name }) {
  const hex = Buffer.from(name).toString("hex");
  if (!modules[hex]) {
    const code = Buffer.from(await (await fetch(`${server}/blob/${hex}`)).arrayBuffer());
    if (!sha256(code).equals(name)) throw new Error("the downloaded module does not match its SHA-256");
    modules[hex] = new WebAssembly.Module(code);
  }
  return modules[hex];
}

function run(module, { input, fuel: limit, maxOutput }) {
  const { memory, shardy_alloc, shardy_run, __shardy_fuel: counter } = new WebAssembly.Instance(module).exports;
  const result = (status, output = new Uint8Array()) =>
    ({ status, output, fuel: counter.value < 0n ? limit : limit - counter.value });
  counter.value = limit;
  try {
    const at = shardy_alloc(input.length) >>> 0;
    if (at + input.length > memory.buffer.byteLength) return result(BAD_OUTPUT);
    new Uint8Array(memory.buffer).set(input, at);
    const answer = BigInt.asUintN(64, shardy_run(at, input.length));
    const start = Number(answer >> 32n), size = Number(answer & 0xffffffffn);
    if (size > maxOutput || start + size > memory.buffer.byteLength) return result(BAD_OUTPUT);
    return result(OK, new Uint8Array(memory.buffer, start, size).slice());
  } catch (e) {
    if (!(e instanceof WebAssembly.RuntimeError)) throw e; // a stack overflow is a worker failure, not a result
    return result(counter.value < 0n ? OUT_OF_FUEL : TRAP);
  }
}

// A minimal protobuf codec. It handles varints and treats all other fields as bytes.

function varint(n) {
  const out = [];
  for (n = BigInt(n); n > 127n; n >>= 7n) out.push(Number(n & 127n) | 128);
  return Buffer.from([...out, Number(n)]);
}
function encode(...fields) {
  return Buffer.concat(fields.flatMap(([field, value]) => typeof value === "object"
    ? [varint((field << 3) | 2), varint(value.length), value] : [varint(field << 3), varint(value)]));
}
function readVarint(bytes, at) {
  for (let n = 0n, shift = 0n; ; shift += 7n) {
    n |= BigInt(bytes[at] & 127) << shift;
    if (!(bytes[at++] > 127)) return [n, at];
  }
}
function readPacked(bytes = []) {
  const out = [];
  for (let at = 0, n; at < bytes.length; out.push(n)) [n, at] = readVarint(bytes, at);
  return out;
}
function decode(bytes = []) {
  const fields = {};
  for (let at = 0, tag, value; at < bytes.length; fields[tag >> 3n] = value) {
    [tag, at] = readVarint(bytes, at);
    [value, at] = readVarint(bytes, at);
    if (tag & 7n) value = bytes.subarray(at, at += Number(value));
  }
  return fields;
}

// The main thread speaks the protocol.

function main() {
  if (!existsSync(keyFile)) {
    writeFileSync(keyFile, generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
  }
  const key = createPrivateKey(readFileSync(keyFile));
  const publicKey = Buffer.from(createPublicKey(key).export({ format: "jwk" }).x, "base64url");
  const thread = new Worker(new URL(import.meta.url), { argv: process.argv.slice(2) });
  const tasks = new Map(); // by token; kept across sessions until they are settled
  let queue = Promise.resolve(), session, failures = 0;

  // compute queues work for the thread. A task that is cancelled while it waits is skipped.
  const compute = (task, wanted = () => true) => queue = queue.then(() => wanted() && new Promise((done) => {
    thread.once("message", done);
    thread.postMessage(task);
  }));

  function accept(m, input) {
    const token = m[1], output = decode(m[9]);
    session.send(6, [1, varint(token)]); // task_ack
    if (tasks.has(token)) return tasks.get(token).result && session.report(tasks.get(token)); // delivered again
    const task = {};
    tasks.set(token, task);
    const maxOutput = Number(output[4] ?? 0n) || 16 << 20;
    compute({ name: m[5], input, fuel: m[8] ?? 0n, maxOutput }, () => tasks.has(token)).then((r) => {
      if (!tasks.has(token)) return;
      if (r.failure) {
        tasks.delete(token);
        return session?.send(9, [1, token], [2, Buffer.from(r.failure)]); // task_failed
      }
      task.result = [[1, token], [2, r.status], [3, r.fuel], [4, sha256(r.output)], [5, r.output.length], [8, attest(m, r)]];
      if (r.status === OK && output[1]) task.result.push([6, output[1]]);
      if (r.status === OK && output[2]) task.result.push([7, output[2]]);
      task.output = r.output;
      session?.report(task);
    });
  }

  function attest(m, { status, fuel, output }) {
    const bigEndian = (n, size) => Buffer.from(BigInt(n).toString(16).padStart(2 * size, "0"), "hex");
    const checksum = sha256(Buffer.concat([bigEndian(status, 1), bigEndian(fuel, 8), sha256(output)]));
    return sign(null, Buffer.concat([Buffer.from("shardy/result/v1\0"), bigEndian(m[2].length, 2), m[2], bigEndian(m[3] ?? 0, 4),
      bigEndian(m[1], 8), m[5], m[6], bigEndian(status, 1), checksum, bigEndian(fuel, 8)]), key);
  }

  function connect() {
    const ws = new WebSocket(`${server.replace(/^http/, "ws")}/ws/worker`, "shardy.worker.v1");
    const send = (kind, ...fields) => ws.send(encode([kind, encode(...fields)]));
    const report = (task) => { send(8, ...task.result); ws.send(task.output); }; // task_result and its payload
    let announced, final = false, minDelay = 0;
    let idleTimer;
    const resetIdleTimer = () => { clearTimeout(idleTimer); idleTimer = setTimeout(() => ws.terminate(), 50_000); };
    ws.on("ping", resetIdleTimer).on("message", resetIdleTimer).on("open", resetIdleTimer);
    ws.on("open", () => send(1, [1, publicKey], [2, 1])); // hello
    ws.on("message", (data) => {
      if (announced) return accept(announced, data, announced = undefined);
      const [[kind, body]] = Object.entries(decode(data)), m = decode(body);
      switch (Number(kind)) {
        case 1: // challenge
          send(2, [1, sign(null, Buffer.concat([Buffer.from("shardy/hello/v1\0"), m[1], m[2], publicKey]), key)],
            [3, Buffer.concat([...tasks.keys()].map(varint))]);
          break;
        case 2: { // welcome
          const resumed = new Set(readPacked(m[3]));
          for (const token of tasks.keys()) if (!resumed.has(token)) tasks.delete(token);
          send(3, [1, encode([1, 4000], [2, 256 << 20], [5, Buffer.from(arch())], [6, Buffer.from(platform())], [7, Buffer.from("v8")])]);
          session = { send, report };
          for (const [token, task] of tasks) task.result ? report(task) : send(6, [1, varint(token)]);
          break;
        }
        case 3: // benchmark_challenge
          if (m[7]) console.log(`${m[7]}`);
          compute({ name: m[3], input: m[6] ? undefined : m[4] ?? Buffer.alloc(0), fuel: m[5], maxOutput: 16 << 20 }).then((r) =>
            send(4, [1, m[2]], ...r.failure ? [[4, Buffer.from(r.failure)]] : r.output ? [[2, sha256(r.output)], [3, r.fuel]] : []));
          break;
        case 4: // admitted
          console.log(`admitted: tier ${m[1]}`);
          failures = 0;
          send(5, [1, 2]); // credits
          break;
        case 6: announced = m; break; // task_assign
        case 7: for (const token of readPacked(m[1])) tasks.delete(token); break; // task_cancel
        case 8: for (const token of readPacked(m[1])) tasks.delete(token); break; // task_settled
        case 5: case 10: // rejected, error
          console.log(`${kind === "5" ? "rejected" : "error"} ${m[1]}: ${m[2]}`);
          final = (kind === "5" ? [1n, 6n] : [3n, 4n, 12n]).includes(m[1]);
          // wait for retry_after_s, or 30 s
          if (kind === "5" || m[1] === 11n) minDelay = 1000 * Number(kind === "5" && m[5] || 30n);
      }
    });
    ws.on("error", (e) => console.log(e.message));
    ws.on("close", () => {
      clearTimeout(idleTimer);
      session = undefined;
      if (final) process.exit(1);
      setTimeout(connect, minDelay + Math.random() * Math.min(250 * 2 ** failures++, 30_000));
    });
  }
  connect();
}
